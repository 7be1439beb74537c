/** Tests which files `--sync` selects, with Git as the oracle. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { writeTree } from '../../core/tasks/testing.ts';
import { scanDirectory } from './scan.ts';

const scratch = mkdtempSync(join(tmpdir(), 'muster-scan-'));
after(() => rmSync(scratch, { recursive: true }));

const git = (cwd: string, ...args: readonly string[]) =>
  execFileSync('git', args, { cwd, encoding: 'utf8', stdio: 'pipe' });

function repository(files: Readonly<Record<string, string>>): string {
  const root = mkdtempSync(join(scratch, 'repository-'));
  git(root, 'init');
  writeTree(root, files);
  return root;
}

function filesOf(root: string): readonly string[] {
  const files = scanDirectory(root).entries.filter(({ type }) => type !== 'directory');
  return files.map(({ path }) => Buffer.from(path, 'latin1').toString()).toSorted();
}

function assertLikeGit(root: string): void {
  const listed = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard');
  assert.deepEqual(filesOf(root), listed.split('\0').slice(0, -1).toSorted());
}

test('nested ignore files select the same files as Git', async () => {
  const directories = ['', 'a/', 'a/b/', 'a/b/a/', 'b/', 'b/[c]/', 'b/[c]/a/'];
  const names = ['x.log', 'X.LOG', 'voilà', '#y', '...'];
  const root = repository(
    Object.fromEntries(directories.flatMap((parent) => names.map((name) => [parent + name, '']))),
  );
  const pattern = fc.constantFrom(
    ...['*', '*/', 'a', 'a/', '/a', 'b/', 'a/b', 'a/*', 'a/**', '**/a', 'a/**/x.log', '*.log'],
    ...['/x.log', 'voilà', '\\#y', '#y', '\\[c\\]', '[a-b]', '?.log ', '...'],
  );
  const line = fc.tuple(fc.constantFrom('', '!'), pattern).map((parts) => parts.join(''));
  const file = fc.array(line, { maxLength: 3 }).map((lines) => lines.join('\n'));
  const places = ['.git/info/exclude', ...['', 'a/', 'a/b/', 'b/'].map((it) => `${it}.gitignore`)];
  const property = fc.property(fc.tuple(...places.map(() => file)), (texts) => {
    writeTree(root, Object.fromEntries(places.map((place, at) => [place, texts[at] ?? ''])));
    assertLikeGit(root);
  });
  await fc.assert(property, { numRuns: 100 });
});

test('tracked files are sent although they are ignored, also from a subdirectory', () => {
  const root = repository({
    '.gitignore': 'build/\n/sub/*.log\n',
    'sub/build/kept': '',
    'sub/build/other': '',
    'sub/a.log': '',
    'sub/code': '',
  });
  git(root, 'add', '--force', 'sub/build/kept');
  assertLikeGit(root);
  assert.deepEqual(filesOf(join(root, 'sub')), ['build/kept', 'code']);
});

test('a directory that its repository ignores is sent with its own rules', () => {
  const root = repository({ '.gitignore': '*', 'p/.gitignore': 'a', 'p/a': '', 'p/b': '' });
  assert.deepEqual(filesOf(join(root, 'p')), ['.gitignore', 'b']);
});

test('.musterignore overrides .gitignore in both directions, but never includes .git', () => {
  const root = repository({
    '.gitignore': 'data/\n.*ignore',
    '.musterignore': '!data/\n!.git\ndocs\n',
    'data/set/x': '',
    'docs/y': '',
  });
  git(root, 'add', 'docs');
  assert.deepEqual(filesOf(root), ['data/set/x']);
});

test('likely secrets are recognised by name, and key files by content', () => {
  const key = `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(64)}\n-----END PRIVATE KEY-----\n`;
  const secrets = {
    '#.env#': '1',
    '.env': '1',
    '.env~': '1',
    'a/.env.local': '1',
    'a/id_rsa': '1',
    'a/secrets.toml': '1',
    deploy: key,
    'k.pem': 'PRIVATE KEY-----',
    'key.txt': key,
    kubeconfig: '1',
    'myproj-1234.json': JSON.stringify({ type: 'service_account', private_key: key }),
    'prod.env': 'DB_PASSWORD=1',
    'prod.env~': 'DB_PASSWORD=1',
    'secrets.yaml': '1',
    'url.env': 'URL=https://u:p@host',
  };
  const others = {
    '.env.example': '1',
    'a/id_rsa.pub': '1',
    'c.pem': 'CERTIFICATE',
    'check-key': `grep -e '-----BEGIN PRIVATE KEY-----' "$1"\n`.repeat(3),
    'env.py': '1',
    'format.txt': key.replace(/A{64}/, '.'.repeat(64)),
    'secrets.py': '1',
    'plain.env': 'PORT=1',
  };
  const { likelySecrets } = scanDirectory(repository({ ...secrets, ...others }));
  assert.deepEqual(likelySecrets, Object.keys(secrets));
});
