/**
 * Writes tools/docs/etcd-licenses.txt, the notices of the bundled etcd and of the libraries that it links.
 * After changing the pin, run it on the Debian release that has that package, and then run `npm run docs`.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { etcdRevision } from './release/etcd.ts';

const cwd = mkdtempSync(join(tmpdir(), 'muster-licenses-'));
const run = (program: string, ...args: string[]) =>
  execFileSync(program, args, { cwd, encoding: 'utf8', maxBuffer: 1 << 28 });
const field = (entry: string, name: string) => new RegExp(`^${name}: (.*)`, 'm').exec(entry)?.[1];

try {
  const etcd = `etcd-server=${etcdRevision}`;
  const sources = field(run('apt-cache', 'show', etcd), 'Built-Using')?.match(/\S+(?= \()/g) ?? [];
  const available = run('apt-cache', 'dumpavail').split('\n\n');
  const packageOf = new Map(
    available.flatMap((entry) => {
      const name = field(entry, 'Package') ?? '';
      const source = field(entry, 'Source')?.split(' ')[0] ?? name;
      return /-(dev|src)$/.test(name) ? [[source, name] as const] : [];
    }),
  );
  run('apt-get', 'download', etcd, ...sources.map((source) => packageOf.get(source) ?? source));
  for (const file of readdirSync(cwd)) run('dpkg-deb', '--extract', file, '.');
  const notices = run('find', 'usr/share/doc', '-type', 'f')
    .split('\n')
    .filter((path) => /\/(copyright|NOTICE[^/]*)$/.test(path))
    .sort()
    .map((path) => {
      const bytes = readFileSync(join(cwd, path));
      const text = String(path.endsWith('.gz') ? gunzipSync(bytes) : bytes);
      return `== ${path.slice('usr/share/doc/'.length)}\n\n${text.trim()}\n`;
    });
  const apache = readFileSync('/usr/share/common-licenses/Apache-2.0', 'utf8');
  const text = [`Debian package ${etcd}\n`, ...notices, apache].join('\n').replace(/[ \t]+$/gm, '');
  writeFileSync(join(import.meta.dirname, 'docs', 'etcd-licenses.txt'), text);
} finally {
  rmSync(cwd, { recursive: true });
}
