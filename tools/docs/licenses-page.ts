import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..', '..');
const line = '-'.repeat(78);

/** Bun is more than the packages that npm knows of. */
const runtime = `Bun, and the programs in it
https://github.com/oven-sh/bun/blob/main/LICENSE.md lists them with their licences.

Bun itself: MIT. It is linked with JavaScriptCore and WebKit's WTF (https://github.com/oven-sh/webkit),
which are under the GNU Lesser General Public License, whose text follows. The file that is Muster holds its
own program as plain JavaScript, too: who has changed these libraries builds Bun with them, and Muster with that
Bun, from its sources: npm run build.
`;

interface Locked {
  readonly version?: string;
  readonly license?: string;
  readonly dev?: boolean;
}

/** src/cli/licenses.txt: the licences of everything that is in the one file. */
export function licensesPage(): string {
  const lock = readFileSync(join(root, 'package-lock.json'), 'utf8');
  // Npm wrote it.
  const { packages } = JSON.parse(lock) as { packages: Readonly<Record<string, Locked>> };
  const used = Object.entries(packages).filter(
    ([path, { dev }]) => path !== '' && dev !== true && !path.includes('@oven/'),
  );
  return [
    'Muster is licensed under Apache-2.0. This is what it is built of.\n',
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
