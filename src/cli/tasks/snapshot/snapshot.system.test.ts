/** Tests which local files a command gets without a flag, and when the user must decide. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { musterCommand } from '../../../../tests/support/muster-program.ts';
import { until } from '../../../../tests/support/until.ts';
import { readTree, type Tree, withNode } from '../../../client/delivery/testing.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { cliEnvironment, runCli } from '../../testing.ts';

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
  'a document that refers to a file gets its directory': [
    { 'paper.md': '![](img/a.png)', 'img/a.png': '' },
    'od paper.md >/dev/null',
    'a.png img paper.md',
  ],
  'a list of paths is only text to a program that copies or counts it': [
    { list: 'a.pdf', 'a.pdf': '' },
    'wc list >/dev/null',
    'list',
  ],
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

test('--reuse runs an item again when a file that it names, or a side file, appears', async () => {
  const directory = project({ 'a.shp': '', 'b.shp': '', 'c.shp': '' });
  const script = 'cat {} {.}.txt >{.}.out 2>&1; echo {}';
  const args = ['map', '--reuse', script, ':::', 'a.shp', 'b.shp', 'c.shp'];
  await succeed(directory, ...args);
  assert.match((await succeed(directory, ...args)).stderr, /3 of 3 items are up to date/);
  for (const name of ['a.txt', 'b.shx']) fs.writeFileSync(join(directory, name), '');
  assert.match((await succeed(directory, ...args)).stderr, /1 of 3 items is up to date/);
});

// A project with a link cannot travel with a bundle.
for (const link of [undefined, 'latest'])
  test(`each item of a long batch gets a small project ${link ? 'with a link ' : ''}as it was sent`, async () => {
    const directory = project({ 's.sh': '', 'lib/a': 'a\n', 'lib/b': 'b\n', gone: '', notes: '' });
    const script = `cat lib/a >$1.out; test -e gone || echo missing
    case $1 in 30) echo changed >>lib/b ;; 40) mv gone moved ;; 50) cat notes ;; esac`;
    fs.writeFileSync(join(directory, 's.sh'), script);
    if (link) fs.symlinkSync('notes', join(directory, link));
    const items = Array.from({ length: 60 }, (_, at) => String(at));
    const args = ['map', '--reuse', '-j1', 'sh s.sh {}', ':::', ...items];
    assert.equal((await succeed(directory, ...args)).stdout, '');
    assert.deepEqual(readTree(directory), {
      ...Object.fromEntries(items.map((it) => [`${it}.out`, 'a\n'])),
      's.sh': script,
      'lib/a': 'a\n',
      'lib/b': 'b\nchanged\n',
      moved: '',
      notes: '',
      ...(link && { [link]: '-> notes' }),
    });
  });

test('a command that replaces a file gives the size of a large .muster/replaced', async () => {
  const directory = project({ a: '1', '.muster/replaced/earlier/video': '' });
  const append = () => succeed(directory, 'run', 'sh', '-c', 'echo 2 >>a');
  assert.doesNotMatch((await append()).stderr, /holds at least/);
  fs.truncateSync(join(directory, '.muster/replaced/earlier/video'), 3 * 2 ** 30);
  assert.match((await append()).stderr, /\.muster\/replaced holds at least 3(\.0+)? GiB/);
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

/** Runs a command on a terminal, and types the answer to its question. Resolves with all that it prints. */
async function answering(answer: string, cwd: string, ...args: readonly string[]): Promise<string> {
  const env = { ...cliEnvironment(node.optionsIn(cwd)), SHELL: '/bin/sh' };
  const line = shellWords([...musterCommand, ...args]);
  const terminal = spawn('script', ['-qec', line, '/dev/null'], { cwd, env });
  let output = '';
  terminal.stdout.on('data', (chunk) => {
    const wasAsked = output.includes('[n]amed ones?');
    output += String(chunk);
    if (!wasAsked && output.includes('[n]amed ones?')) terminal.stdin.write(`${answer}\n`);
  });
  await once(terminal, 'close');
  return output;
}

test('the answer about a large project applies to later commands in its directory', async () => {
  for (const [answer, expected] of [
    ['n', 's.sh'],
    ['all', 'big file s.sh'],
    ['', undefined],
  ] as const) {
    const directory = project({ 's.sh': `printf 'got '; ${list}`, 'big/file': '' });
    fs.truncateSync(join(directory, 'big/file'), taskLimits.projectBytesMax + 1);
    const output = await answering(answer, directory, 'run', 'sh', 's.sh');
    assert.match(output, /at least big\/ \(256.*always send \[a\]ll files/s);
    assert.equal(/got (.*)/.exec(output)?.[1], expected, output);
    const later = await muster(directory, 'run', 'sh', 's.sh');
    assert.deepEqual([later.code, later.stdout], expected ? [0, `got ${expected}\n`] : [2, '']);
    assert.equal(/only the named files, as you chose/.test(later.stderr), answer === 'n');
  }
});

test('a project reaches a lent machine only with consent', async (t) => {
  const lent = { home: join(project(), 'node'), cwd: project() };
  const code = (await succeed(lent.cwd, 'nodes', 'invite', '--quiet')).stdout.trim();
  const bind = `127.33.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  t.after(() => runCli(['system', 'down', '--kill-tasks'], lent));
  const joined = await runCli(
    ['join', code, '--lent', '--detach', '--name', 'guest', '--bind', bind],
    lent,
  );
  assert.equal(joined.code, 0, joined.stderr);
  const directory = project({ 's.sh': `printf 'got '; ${list}`, notes: '' });
  const refused = await until('the machine counts as lent', async () => {
    const result = await muster(directory, 'run', 'sh', 's.sh');
    return result.code === 2 && result;
  });
  assert.match(refused.stderr, /could be sent to a lent machine: guest.*--no-sync/s);
  for (const [flags, expected] of [
    [['--on=-guest'], 'notes s.sh'],
    [['--on=-guest', '--no-sync'], 's.sh'],
  ] as const)
    assert.equal(
      (await succeed(directory, 'run', ...flags, 'sh', 's.sh')).stdout,
      `got ${expected}\n`,
    );
  // Without other files, there is nothing to decide.
  await succeed(project({ 's.sh': '' }), 'run', '--detach', 'sh', 's.sh');
  const output = await answering('n', directory, 'run', 'sh', 's.sh');
  assert.match(output, /lent machine: guest.*got s\.sh\r/s);
  assert.equal((await succeed(directory, 'run', 'sh', 's.sh')).stdout, 'got s.sh\n');
});
