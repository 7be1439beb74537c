/**
 * Collects licence notices from Debian's packages, because the programs that need them come without any:
 * tools/docs/etcd-licenses.txt for etcd and its libraries, and tools/docs/runtime-licenses.txt for the
 * native libraries in Bun. Run it on Debian or Ubuntu after updating either, and then run `npm run docs`.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { etcdRevision, etcdSuite, findMirror } from './release/etcd.ts';

/** The libraries in Bun's LICENSE.md that Debian has packages of. */
const runtimeLibraries = [
  'android-libboringssl',
  'esbuild',
  'libarchive-dev',
  'libbrotli-dev',
  'libc-ares-dev',
  'libdeflate-dev',
  'libhwy-dev',
  'libicu-dev',
  'libjpeg62-turbo-dev',
  'libmimalloc-dev',
  'librust-lol-html-dev',
  'libsimdutf-dev',
  'libspng-dev',
  'libstb-dev',
  'libuv1-dev',
  'libwebp-dev',
  'libzstd-dev',
  'zlib1g-dev',
];

const scratch = mkdtempSync(join(tmpdir(), 'muster-licenses-'));
const run = (cwd: string, program: string, ...args: string[]) =>
  execFileSync(program, args, { cwd, encoding: 'utf8', maxBuffer: 1 << 28 });
/** Keeps the package lists apart from those of this machine, which may run another release. */
const aptOptions = Object.entries({
  'Dir::Etc::sourcelist': 'sources.list',
  'Dir::Etc::sourceparts': 'none',
  'Dir::State::lists': 'lists',
  'Dir::State::status': 'status',
  'Dir::Cache': 'cache',
}).flatMap(([key, name]) => ['-o', `${key}=${join(scratch, name)}`]);
const aptCache = (...args: string[]) => run(scratch, 'apt-cache', ...aptOptions, ...args);
const field = (entry: string, name: string) => new RegExp(`^${name}: (.*)`, 'm').exec(entry)?.[1];

try {
  for (const name of ['lists/partial', 'cache'])
    mkdirSync(join(scratch, name), { recursive: true });
  writeFileSync(join(scratch, 'status'), '');
  // Only text is taken from the packages, and the commit shows it for review.
  const source = `deb [trusted=yes] ${await findMirror()} ${etcdSuite} main\n`;
  writeFileSync(join(scratch, 'sources.list'), source);
  run(scratch, 'apt-get', ...aptOptions, 'update');

  const etcd = `etcd-server=${etcdRevision}`;
  const apache = readFileSync('/usr/share/common-licenses/Apache-2.0', 'utf8');
  const etcdNotices = noticesOf([etcd, ...librariesOf(etcd)]);
  save('etcd-licenses.txt', [`Debian package ${etcd}\n`, ...etcdNotices, apache]);
  save('runtime-licenses.txt', noticesOf(runtimeLibraries));
} finally {
  rmSync(scratch, { recursive: true });
}

/** Returns a package for each source that is linked into a Go program. */
function librariesOf(program: string): readonly string[] {
  const sources =
    field(aptCache('show', program), 'Static-Built-Using')?.match(/\S+(?= \()/g) ?? [];
  const entries = aptCache('dumpavail')
    .split('\n\n')
    .map((entry) => {
      const name = field(entry, 'Package') ?? '';
      return { name, source: field(entry, 'Source')?.split(' ')[0] ?? name };
    });
  return sources.map((source) => {
    const names = entries.filter((each) => each.source === source).map(({ name }) => name);
    // A source that has been renamed since the build leaves a transitional package.
    return names.find((name) => /-(dev|src)$/.test(name)) ?? names[0] ?? `${source}-dev`;
  });
}

function noticesOf(packages: readonly string[]): readonly string[] {
  const directory = mkdtempSync(join(scratch, 'packages-'));
  run(directory, 'apt-get', ...aptOptions, 'download', ...packages);
  for (const file of readdirSync(directory)) run(directory, 'dpkg-deb', '--extract', file, '.');
  return run(directory, 'find', 'usr/share/doc', '-type', 'f')
    .split('\n')
    .filter((path) => /\/(copyright|NOTICE[^/]*)$/.test(path))
    .sort()
    .map((path) => {
      const bytes = readFileSync(join(directory, path));
      const text = String(path.endsWith('.gz') ? gunzipSync(bytes) : bytes);
      return `== ${path.slice('usr/share/doc/'.length)}\n\n${text.trim()}\n`;
    });
}

function save(name: string, parts: readonly string[]): void {
  writeFileSync(join(import.meta.dirname, 'docs', name), parts.join('\n').replace(/[ \t]+$/gm, ''));
}
