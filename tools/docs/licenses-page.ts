/** Generator of the third-party licence notices. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundledEtcdVersion } from '../../src/cluster/install/built-files.ts';
import { etcdRevision } from '../release/etcd.ts';
import { prebuiltPackages, shippedPackages } from '../release/shipped-packages.ts';

const root = join(import.meta.dirname, '..', '..');
const line = '-'.repeat(78);

/** The notice for Bun, which bundles components that npm does not list. */
const runtime = `Bun and its bundled components
https://github.com/oven-sh/bun/blob/main/LICENSE.md lists them with their licences.

Bun itself is MIT-licensed. It links JavaScriptCore and WebKit's WTF (https://github.com/oven-sh/webkit),
which are under the GNU Lesser General Public License, whose text follows. The Muster executable also contains
its own program as plain JavaScript. To use modified versions of these libraries, build Bun with them, then
build Muster from source with that Bun: npm run build.

The notices of Bun's native libraries follow that text, as Debian has collected them for its own packages.
`;

const etcd = `etcd ${bundledEtcdVersion}, Apache-2.0

Copyright The etcd Authors and CoreOS, Inc. Releases for Linux contain the unmodified program from Debian's
package etcd-server. Its sources are at https://sources.debian.org/src/etcd/. The notices of etcd, of Go and
of the libraries that it was built with follow.
`;

function etcdNotices(): string {
  const text = readFileSync(join(import.meta.dirname, 'etcd-licenses.txt'), 'utf8');
  if (text.includes(`etcd-server=${etcdRevision}\n`)) return text;
  throw new Error(
    'the pinned etcd has changed; run: node tools/launch/run.js tools/debian-licenses.ts',
  );
}

/** Generates src/cli/licenses.txt: the licences of everything in the executable. */
export function licensesPage(): string {
  const used = shippedPackages().filter(({ name }) => !name.startsWith('@oven/'));
  return [
    'Muster is licensed under Apache-2.0. It includes the following third-party software.\n',
    runtime,
    readFileSync(join(import.meta.dirname, 'lgpl-2.1.txt'), 'utf8'),
    readFileSync(join(import.meta.dirname, 'runtime-licenses.txt'), 'utf8'),
    `${etcd}\n${etcdNotices()}`,
    ...used.map(
      ({ path, name, version, license }) =>
        `${name} ${version}, ${license}\n\n${licenseText(join(root, path))}`,
    ),
    `${prebuiltPackages().notice.replaceAll('\r\n', '\n').trim()}\n`,
  ].join(`\n${line}\n\n`);
}

/** Returns a package's licence files or, if it has none, the MIT licence in its README. */
function licenseText(directory: string): string {
  const read = (pattern: RegExp) =>
    readdirSync(directory)
      .filter((name) => pattern.test(name))
      .sort()
      .map((name) => readFileSync(join(directory, name), 'utf8').trim())
      .join('\n\n')
      .replaceAll('\r\n', '\n');
  const text =
    read(/^(licen[sc]e|copying|notice)/i) ||
    /^\(The MIT License\)$.*?SOFTWARE\.$/ms.exec(read(/^readme/i))?.[0];
  return `${text ?? 'The package contains no licence text.'}\n`;
}
