/** Generator of the third-party licence notices. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..', '..');
const line = '-'.repeat(78);

/** The notice for Bun, which bundles components that npm does not list. */
const runtime = `Bun and its bundled components
https://github.com/oven-sh/bun/blob/main/LICENSE.md lists them with their licences.

Bun itself is MIT-licensed. It links JavaScriptCore and WebKit's WTF (https://github.com/oven-sh/webkit),
which are under the GNU Lesser General Public License, whose text follows. The Muster executable also contains
its own program as plain JavaScript. To use modified versions of these libraries, build Bun with them, then
build Muster from source with that Bun: npm run build.
`;

interface Locked {
  readonly version?: string;
  readonly license?: string;
  readonly dev?: boolean;
}

/** Generates src/cli/licenses.txt: the licences of everything in the executable. */
export function licensesPage(): string {
  const lock = readFileSync(join(root, 'package-lock.json'), 'utf8');
  // npm generates this file in a known format.
  const { packages } = JSON.parse(lock) as { packages: Readonly<Record<string, Locked>> };
  const used = Object.entries(packages).filter(
    ([path, { dev }]) => path !== '' && dev !== true && !path.includes('@oven/'),
  );
  return [
    'Muster is licensed under Apache-2.0. It includes the following third-party software.\n',
    runtime,
    readFileSync(join(import.meta.dirname, 'lgpl-2.1.txt'), 'utf8'),
    ...used.map(([path, { version, license }]) => {
      const name = path.slice(path.lastIndexOf('node_modules/') + 'node_modules/'.length);
      return `${name} ${version}, ${license}\n\n${licenseText(join(root, path))}`;
    }),
  ].join(`\n${line}\n\n`);
}

function licenseText(directory: string): string {
  const names = readdirSync(directory).filter((name) => /^(licen[sc]e|copying|notice)/i.test(name));
  const texts = names.sort().map((name) => readFileSync(join(directory, name), 'utf8').trim());
  return `${texts.join('\n\n').replaceAll('\r\n', '\n')}\n`;
}
