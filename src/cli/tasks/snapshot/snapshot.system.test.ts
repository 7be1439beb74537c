/** Tests which local files a command gets without a flag, and that it then leaves what a local run leaves. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { readTree, type Tree, withNode } from '../../../client/delivery/testing.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { runCli } from '../../testing.ts';

const node = withNode();
const { muster, succeed, project } = node;

/** The shell expands `$all`, so the command itself names no directory. */
const list = 'all=-A; ls -R $all | grep -v "^$\\|:$" | sort | xargs';

const files = { 'a.pdf': '', 'b.pdf': '', 'map.shp': '', 'map.shx': '', 'data/x.csv': '1' };

const sent: Readonly<Record<string, readonly [before: Tree, command: string, sent: string]>> = {
  'a command that names no file gets none': [files, 'true', ''],
  'a named file brings no other document': [files, 'cat a.pdf', 'a.pdf'],
  'a named file brings its side files': [files, 'cat map.shp', 'map.shp map.shx'],
  'a pattern names its matches': [files, 'cat *.pdf', 'a.pdf b.pdf'],
  'a star in quotes or in a sum is no pattern': [files, ': "*" $((2 * 3))', ''],
  'a named directory is sent whole': [files, 'test -d data', 'data x.csv'],
  'a directory that receives a file only exists': [files, ': >data/new; rm data/new', 'data'],
  'a script gets its directory, without secrets and environments': [
    { 's.sh': '', '.rc': '', '.env': 'A=1', '.venv/x': '', 'target/CACHEDIR.TAG': '', 'd/x': '' },
    'sh s.sh',
    '.rc d s.sh x',
  ],
  'data that Git ignores is sent, but not hidden files that it ignores': [
    { 's.sh': '', '.gitignore': 'd/\n.local\n', '.local': '', 'd/.meta': '' },
    'sh s.sh',
    '.gitignore .meta d s.sh',
  ],
  'what .musterignore lists is never sent': [
    { 's.sh': '', '.musterignore': 'd\n', 'd/x': '' },
    'sh s.sh; test -e d/x',
    '.musterignore d s.sh',
  ],
};

for (const [rule, [before, command, expected]] of Object.entries(sent))
  test(rule, async () => {
    const { stdout } = await succeed(project(before), 'run', 'sh', '-c', `${command}; ${list}`);
    assert.equal(stdout.trim(), expected);
  });

test('an item gets the project and its own files, but not those of other items', async () => {
  const own = { 'a.mkv': '', 'a.srt': '', 'b.mkv': '', 'c.mkv': '' };
  const directory = project({ ...own, 's.sh': list, settings: '' });
  const args = ['map', '-k', 'sh s.sh {} {.}.srt', ':::', 'a.mkv', 'b.mkv'];
  const { stdout, stderr } = await succeed(directory, ...args);
  assert.equal(stdout, 'a.mkv a.srt s.sh settings\nb.mkv s.sh settings\n');
  assert.match(stderr, /not sending other files of the items’ kind: c\.mkv/);
});

test('a project above the budget, or in the home directory, needs a decision', async () => {
  const directory = project({ 's.sh': list, 'big/file': '' });
  const inHome = await runCli(
    ['run', 'sh', 's.sh'],
    node.optionsIn(directory, { HOME: directory, XDG_CONFIG_HOME: project() }),
  );
  assert.match(inHome.stderr, /is not a project.*--no-sync/s);
  fs.truncateSync(join(directory, 'big/file'), taskLimits.projectBytesMax + 1);
  const { code, stderr } = await muster(directory, 'run', 'sh', 's.sh');
  assert.equal(code, 2);
  assert.match(stderr, /big\/ \(256.*\.musterignore.*--sync.*--no-sync/s);
  assert.equal((await succeed(directory, 'run', '--no-sync', 'sh', 's.sh')).stdout, 's.sh\n');
});

test('a secret stays behind, however its file was chosen', async () => {
  const home = project({ '.ssh/id_ed25519': 'key', '.config/muster/clusters.json': '{}' });
  const directory = project({ 'pics/a.jpg': '' });
  fs.symlinkSync(join(home, '.ssh/id_ed25519'), join(directory, 'pics/z.jpg'));
  for (const [cwd, ...args] of [
    [directory, 'map', 'cat', ':::', 'pics/a.jpg', 'pics/z.jpg'],
    [directory, 'map', '--input', '{}', 'cat', ':::', 'pics/z.jpg'],
    [directory, 'run', 'sh', '-c', 'cat pics/*'],
    [directory, 'run', '--input', 'pics/z.jpg', 'true'],
    [home, 'map', 'ls', ':::', '.config'],
    [home, 'run', '--input', '.config/muster', 'true'],
  ] as const) {
    const { stdout, stderr } = await muster(cwd, ...args);
    assert.deepEqual([stdout, /may contain secrets/.test(stderr)], ['', true], args.join(' '));
  }
});

const path = fc
  .constantFrom('a', 'b.txt', 'c d', 'sub/e', 'sub/.f', 'sub/deep/g.csv')
  .map((it) => `'${it}'`);
const operation = fc.oneof(
  ...[
    'cat %',
    'test -e % && echo found',
    'echo more >> %',
    'echo new > %',
    'rm -f %',
    'chmod u+x %',
    'chmod go-r %',
  ].map((text) => path.map((one) => text.replace('%', one))),
  fc.tuple(path, path).map(([from, to]) => `mv ${from} ${to}`),
  fc.tuple(path, path).map(([from, to]) => `cp ${from} ${to}`),
  fc.constantFrom('ls -A sub', 'rm -r sub', 'mkdir -p sub/deep', 'ln -s b.txt link', 'cat sub/*'),
);
const tree = fc.dictionary(
  path.map((it) => it.slice(1, -1)),
  fc.constantFrom('1\n', '22\n', ''),
);

/** Includes the directories and the modes. */
function stateOf(directory: string): readonly string[] {
  const contents = readTree(directory);
  return fs
    .readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((it) => !it.startsWith('.muster'))
    .map((it) => `${it} ${fs.lstatSync(join(directory, it)).mode.toString(8)} ${contents[it]}`)
    .toSorted();
}

test('a command leaves the tree and the stdout of a local run', async () => {
  const steps = fc.array(operation, { minLength: 1, maxLength: 5 });
  const property = fc.property(
    tree,
    steps,
    fc.boolean(),
    fc.boolean(),
    async (before, all, isScript, isBatch) => {
      const text = `{ ${all.join('; ')}; } 2>/dev/null; true`;
      const given = isScript ? { ...before, 'job.sh': text } : before;
      const line = isScript ? 'sh job.sh' : text;
      const local = project(given);
      const remote = project(given);
      const expected = spawnSync('sh', ['-c', `umask 022; ${line}`], {
        cwd: local,
        encoding: 'utf8',
        env: { LC_ALL: 'C' },
      });
      const args = isBatch ? ['map', `: {}; ${line}`, ':::', '1'] : ['run', 'sh', '-c', line];
      const { stdout, stderr } = await succeed(remote, ...args);
      assert.deepEqual([stateOf(remote), stdout], [stateOf(local), expected.stdout], stderr);
    },
  );
  await fc.assert(property, { numRuns: 25 });
});
