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

Bun itself is MIT-licensed. It links JavaScriptCore and WebKit's WTF (https://github.com/oven-sh/webkit), and
TinyCC (https://github.com/oven-sh/tinycc), which are under the GNU Lesser General Public License, whose text
follows. The Muster executable also contains its own program as plain JavaScript. To use modified versions of
these libraries, build Bun with them, then build Muster from source with that Bun: npm run build.

The notices of Bun's native libraries follow that text, as Debian has collected them for its own packages.
Bun also contains the following, for which no Debian package provides a notice:

- Apache-2.0: uSockets and uWebSockets, and code from TigerBeetle, TypeScript and LLVM's libc++abi
- BSD-2-Clause: libbase64
- LGPL-2.1: TinyCC, copyright Fabrice Bellard and its contributors
- MIT: lsquic (with parts of Chromium under BSD-3-Clause), ls-hpack, ls-qpack, picohttpparser, uucode, and
  Browserify's replacements for Node.js modules
- Zlib: zlib-ng
- MIT, ISC, BSD and Apache-2.0: ports of ESLint, Prettier, oxc and their plugins, which Muster does not run

${mitLicense('the authors of Bun and of its MIT-licensed components')}`;

/** The notices of the packages that publish no licence file. The etcd section has the text of Apache-2.0. */
const missingTexts: Readonly<Record<string, (directory: string) => string>> = {
  '@bufbuild/cel': () => bufNotice,
  '@bufbuild/cel-spec': () => bufNotice,
  '@bufbuild/protobuf': (directory) =>
    `${bufNotice}\n${leadingComment(join(directory, 'dist/esm/wire/varint.js'))}`,
  '@docsearch/css': () => mitLicense('Algolia, Inc.'),
  'abstract-logging': () => mitLicense('James Sumners'),
};
const bufNotice =
  'Copyright Buf Technologies, Inc. Licensed under the Apache License, Version 2.0.\n';

/** Returns the standard text, which is the same in every package, with another copyright holder. */
function mitLicense(holder: string): string {
  const text = readFileSync(join(root, 'node_modules/preact/LICENSE'), 'utf8');
  return `Copyright (c) ${holder}\n\n${text.slice(text.indexOf('Permission is')).trim()}\n`;
}

function leadingComment(path: string): string {
  const [comment = ''] = /^(\/\/.*\n)+/.exec(readFileSync(path, 'utf8')) ?? [];
  return comment.replaceAll(/^\/\/ ?/gm, '');
}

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
        `${name} ${version}, ${license}\n\n${licenseText(name, join(root, path))}`,
    ),
    `${prebuiltPackages().notice.replaceAll('\r\n', '\n').trim()}\n`,
  ].join(`\n${line}\n\n`);
}

/** Returns a package's licence files or, if it has none, the MIT licence in its README or its entry above. */
function licenseText(packageName: string, directory: string): string {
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
  const notice = text ? `${text}\n` : missingTexts[packageName]?.(directory);
  if (notice !== undefined) return notice;
  throw new Error(
    `${packageName} has no licence text; add it to missingTexts in tools/docs/licenses-page.ts`,
  );
}
