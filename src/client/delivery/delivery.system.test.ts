/** Tests one table of rules against every way in which outputs reach a local directory. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { cliEnvironment, runCli, startCli } from '../../cli/testing.ts';
import { writeTree } from '../../core/tasks/testing.ts';
import { keptIn, readTree, type Tree, withNode } from './testing.ts';

const { optionsIn, muster, succeed, project } = withNode();
const root = resolve(import.meta.dirname, '../../..');

interface Case {
  readonly before: Tree;
  readonly links?: Tree;
  readonly flags?: string;
  readonly script: string;
  /** Written after the submission. Only an interface that downloads later can meet these. */
  readonly edits?: Tree;
  readonly isHome?: boolean;
  readonly after: Tree;
  readonly kept?: readonly string[];
  readonly notice?: RegExp;
  /** A file of `before` whose time must advance. */
  readonly touched?: string;
  /** The modes before the run, and after it. */
  readonly modes?: Readonly<Record<string, readonly [before: number | null, after: number]>>;
  /** The contents of the results that are set aside. */
  readonly aside?: readonly string[];
  /** Whether a result is not in place, so that the download must fail. */
  readonly fails?: boolean;
  /** The command runs three times. */
  readonly isRepeated?: boolean;
}

const many = Object.fromEntries(Array.from({ length: 2600 }, (_, at) => [`d/${at + 1}`, '']));

const cases: Readonly<Record<string, Case>> = {
  'files arrive where they were written, and by-products stay on the node': {
    before: {},
    script:
      'mkdir -p a/.b a/.git __pycache__; : >a/.git/config; echo 1 >a/x; echo 2 >a/.b/y; echo 3 >.z; : >__pycache__/c; ln -s a/x l',
    after: { 'a/x': '1\n', 'a/.b/y': '2\n', l: '-> a/x' },
  },
  'a failed task’s file arrives, and what it replaces is kept': {
    before: { report: 'pass' },
    flags: '--input report',
    script: 'echo fail >report; exit 3',
    after: { report: 'fail\n' },
    kept: ['pass'],
    notice: /earlier content is in \S*\.muster\/replaced\//,
  },
  'an input that the task empties is kept': {
    before: { data: 'only copy' },
    flags: '--input data',
    script: ': >data',
    after: { data: '' },
    kept: ['only copy'],
  },
  'a file that a link replaces is kept': {
    before: { l: 'mine' },
    flags: '--input l',
    script: 'echo 1 >x; ln -sf x l',
    after: { x: '1\n', l: '-> x' },
    kept: ['mine'],
  },
  'equal content is not kept': {
    before: { same: '1\n' },
    script: 'echo 1 >same',
    after: { same: '1\n' },
  },
  'a renamed input has only its new name, and the old content is kept': {
    before: { a: '1' },
    flags: '--input a',
    script: 'mv a b',
    after: { b: '1' },
    kept: ['1'],
  },
  'the removals in a synced directory take effect': {
    before: { 'old/a': '1', 'old/deep/b': '2', stays: '3', file: '4' },
    flags: '--sync',
    script: 'rm -r old file; mkdir file; echo 5 >file/x',
    after: { stays: '3', 'file/x': '5\n' },
    kept: ['1', '2', '4'],
  },
  'a task that fails removes nothing': {
    before: { a: '1' },
    flags: '--input a',
    script: 'mv a b; exit 3',
    after: { a: '1', b: '1' },
  },
  'a result does not replace a file that its task did not receive': {
    before: { db: 'rows', a: '1' },
    flags: '--input a',
    script: 'echo row >"$(echo db)"; mv a b',
    after: { db: 'rows', a: '1', b: '1' },
    aside: ['row\n'],
    fails: true,
    notice: /did not update db, because the task did not receive .*\.muster\/set-aside\//,
  },
  'it does if the file is declared': {
    before: { db: 'rows' },
    flags: '--output d?',
    script: 'echo row >"$(echo db)"',
    after: { db: 'row\n' },
    kept: ['rows'],
  },
  'a result does not undo an edit that was made meanwhile': {
    before: { a: '1\n' },
    flags: '--input a',
    script: 'echo 2 >>a',
    edits: { a: 'edited' },
    after: { a: 'edited' },
    aside: ['1\n2\n'],
    fails: true,
    notice: /did not update a, because the local file has changed since it was sent/,
  },
  'nor does a removal': {
    before: { a: '1' },
    flags: '--input a',
    script: 'rm a',
    edits: { a: 'edited' },
    after: { a: 'edited' },
    fails: true,
  },
  'under --sync, a result that meets an ignored file is set aside': {
    before: { '.gitignore': '*.o', 'a.o': 'mine' },
    flags: '--sync',
    script: 'echo new >"$(echo a).o"',
    after: { '.gitignore': '*.o', 'a.o': 'mine' },
    aside: ['new\n'],
    notice: /did not update a\.o/,
  },
  'a command replaces its own earlier result, and only the last one is kept': {
    before: {},
    script: 'head -c 9 /dev/urandom >"$(echo random)"',
    isRepeated: true,
    after: {},
  },
  'a hidden file that was sent can be edited': {
    before: { '.settings': '1\n' },
    flags: '--input .settings',
    script: 'echo 2 >.settings',
    after: { '.settings': '2\n' },
    kept: ['1\n'],
  },
  'a directory loses the access that the task has taken away': {
    before: { 'keys/k': '1', 'team/t': '2', 'own/o': '3' },
    flags: '--sync',
    script: 'chmod 700 keys; chmod o-rx team',
    after: { 'keys/k': '1', 'team/t': '2', 'own/o': '3' },
    modes: { keys: [0o775, 0o700], team: [0o775, 0o770], own: [0o750, 0o750] },
  },
  'a replacement keeps its mode, apart from what the task has changed': {
    before: { secret: '1', tool: '2' },
    flags: '--sync',
    script: 'echo 3 >secret; chmod +x tool; mkdir -m 700 keys; : >keys/k; chmod 600 keys/k',
    after: { secret: '3\n', tool: '2', 'keys/k': '' },
    modes: {
      secret: [0o600, 0o600],
      tool: [0o644, 0o755],
      keys: [null, 0o700],
      'keys/k': [null, 0o600],
    },
    kept: ['1'],
  },
  'a pattern can exclude characters': {
    before: {},
    flags: '--output [^a]*.txt',
    script: ': >a.txt; : >b.txt',
    after: { 'b.txt': '' },
  },
  'an output that equals its input does not undo a later edit': {
    before: { 'src/a': '1\n', 'src/b': '1\n', 'src/c': '1\n' },
    flags: '--sync --output src',
    script: 'echo 2 >src/a; echo 1 >src/c',
    edits: { 'src/b': 'edited', 'src/c': 'edited' },
    after: { 'src/a': '2\n', 'src/b': 'edited', 'src/c': 'edited' },
    kept: ['1\n'],
  },
  'the same holds in an archive of outputs': {
    before: { ...many, 'd/7': 'old' },
    flags: '--sync --output d',
    script: 'echo new >d/9',
    edits: { 'd/7': 'edited' },
    after: { ...many, 'd/7': 'edited', 'd/9': 'new\n' },
    kept: [''],
  },
  'a file that is written again with the same content gets the new time': {
    before: { target: '1\n' },
    flags: '--sync',
    script: 'echo 1 >target',
    after: { target: '1\n' },
    touched: 'target',
  },
  'a result passes through a link that the user has made': {
    before: { 'real/x': 'mine' },
    links: { out: 'real' },
    script: 'mkdir -p "$(echo out)"; echo 1 >out/y',
    after: { 'real/x': 'mine', 'real/y': '1\n', 'out/x': 'mine', 'out/y': '1\n', out: '-> real' },
  },
  'an undeclared file does not land directly in the home directory': {
    before: {},
    isHome: true,
    script: 'mkdir sub; echo 1 >sub/x; echo 2 >top',
    after: { 'sub/x': '1\n' },
    notice: /did not update top, because it would be directly in the home/,
    fails: true,
  },
  'a declared file does': {
    before: {},
    isHome: true,
    flags: '--output top',
    script: 'echo 2 >top; echo 3 >other',
    after: { top: '2\n' },
  },
};

const python = 'import muster, sys; muster.connect().tasks.get(sys.argv[1]).download()';
const typescript = `import { connect, downloadOutputs } from '${root}/src/client/client.ts';
const client = await connect();
const { replacedIn, withheld } = await downloadOutputs(client, process.argv.at(-1)).finally(() => client.close());
for (const place of replacedIn) console.error('the earlier content is in ' + place + '/');
for (const { path, reason } of withheld) console.error('did not update ' + path + ', because ' + reason);`;

interface Ending {
  readonly code: number | null;
  readonly stderr: string;
}
type Interface = (one: Case, directory: string, env: Tree) => Promise<Ending>;

const cli = async (directory: string, env: Tree, ...args: string[]) =>
  await runCli(args, optionsIn(directory, env));
const flagsOf = ({ flags }: Case) => flags?.split(' ') ?? [];

function later(download: (id: string, directory: string, env: Tree) => Promise<Ending>): Interface {
  return async (one, directory, env) => {
    const args = ['run', '--detach', ...flagsOf(one), 'sh', '-c', one.script];
    const id = (await succeed(directory, ...args)).stdout.trim();
    await muster(directory, 'tasks', 'wait', id);
    writeTree(directory, one.edits ?? {});
    return await download(id, directory, env);
  };
}

const program = (file: string, ...args: string[]) =>
  later((id, cwd, env) =>
    promisify(execFile)(file, [...args, id], {
      cwd,
      env: { ...cliEnvironment(optionsIn(cwd, env)), PYTHONPATH: join(root, 'clients/python') },
    }).then(
      ({ stderr }) => ({ code: 0, stderr }),
      (error: unknown) => ({ code: 1, stderr: String(error) }),
    ),
  );

const interfaces: Readonly<Record<string, Interface>> = {
  run: async (one, directory, env) =>
    await cli(directory, env, 'run', ...flagsOf(one), 'sh', '-c', one.script),
  map: async (one, directory, env) =>
    await cli(directory, env, 'map', ...flagsOf(one), `: {}; ${one.script}`, ':::', 'item'),
  fetch: later((id, directory, env) => cli(directory, env, 'fetch', id)),
  Python: program('python3', '-B', '-c', python),
  TypeScript: program(process.execPath, '--eval', typescript),
};

for (const [rule, one] of Object.entries(cases))
  test(rule, async () => {
    for (const [name, deliver] of Object.entries(interfaces)) {
      const isImmediate = name === 'run' || name === 'map';
      // In a job array, a file that every item must write gets a directory for each item.
      if ((one.edits && isImmediate) || (name === 'map' && one.flags === '--output top')) continue;
      const directory = project(one.before);
      for (const [path, target] of Object.entries(one.links ?? {}))
        fs.symlinkSync(target, join(directory, path));
      if (one.touched) fs.utimesSync(join(directory, one.touched), 1000, 1000);
      for (const [path, [mode]] of Object.entries(one.modes ?? {}))
        if (mode !== null) fs.chmodSync(join(directory, path), mode);
      for (const _ of one.isRepeated ? [1, 2] : []) await deliver(one, directory, {});
      const config = { XDG_CONFIG_HOME: project() };
      const { code, stderr } = await deliver(
        one,
        directory,
        one.isHome ? { HOME: directory, ...config } : {},
      );
      if (!one.script.includes('exit'))
        assert.equal(code !== 0, one.fails ?? false, `${name}: ${stderr}`);
      if (one.isRepeated) {
        assert.equal(keptIn(directory).length, 1, name);
        continue;
      }
      for (const [path, [, mode]] of Object.entries(one.modes ?? {}))
        assert.equal(fs.statSync(join(directory, path)).mode & 0o777, mode, `${name}: ${path}`);
      assert.deepEqual(keptIn(directory, 'set-aside'), one.aside ?? [], name);
      assert.deepEqual(readTree(directory), one.after, `${name}: ${stderr}`);
      assert.deepEqual(keptIn(directory), one.kept ?? [], name);
      if (one.touched) assert.ok(fs.statSync(join(directory, one.touched)).mtimeMs > 1e6, name);
      assert.match(stderr, one.notice ?? /^/, name);
    }
  });

test('the files that have been written arrive although the reader closes the pipe', async () => {
  for (const args of [
    ['run', 'sh', '-c', 'echo 1 >a; while echo; do sleep 0.1; done'],
    ['run', '--retries', '1', 'sh', '-c', 'echo 1 >a; echo'],
    ['map', '-j1', 'echo {}; [ {} = a ] || exec sleep 60; echo 1 >{}', ':::', 'a', 'b'],
  ]) {
    const directory = project();
    const child = startCli(args, optionsIn(directory));
    child.stdout?.destroy();
    await once(child, 'exit');
    assert.deepEqual(readTree(directory), { a: '1\n' }, args.join(' '));
  }
});

test('a command without results leaves nothing in the directory', async () => {
  const directory = project({ a: '1', b: '2' });
  await succeed(directory, 'run', 'sh', '-c', 'echo >.hidden');
  assert.equal(
    (await succeed(directory, 'map', '-k', '--reuse', 'cat', ':::', 'a', 'b')).stdout,
    '12',
  );
  assert.deepEqual(fs.readdirSync(directory).toSorted(), ['a', 'b']);
});

test('changes that are too many to store arrive from the node, and then count as fetched', async () => {
  const script =
    'echo new >sent; mv before after; echo 1 >.cache; mkdir d; cd d; seq 10001 | xargs touch';
  for (const [name, deliver] of Object.entries(interfaces).filter(([it]) => it !== 'fetch')) {
    const directory = project({ sent: 'old', before: 'moved' });
    const flags = `--input sent --input before --name many-${name.toLowerCase()}`;
    const { code, stderr } = await deliver({ before: {}, after: {}, flags, script }, directory, {});
    assert.equal(code, 0, `${name}: ${stderr}`);
    assert.equal(fs.readdirSync(join(directory, 'd')).length, 10_001, name);
    assert.equal(fs.readFileSync(join(directory, 'sent'), 'utf8'), 'new\n', name);
    assert.equal(fs.readFileSync(join(directory, 'after'), 'utf8'), 'moved', name);
    for (const absent of ['.cache', 'before'])
      assert.ok(!fs.existsSync(join(directory, absent)), `${name}: ${absent}`);
    await succeed(directory, 'rm', '--yes', `many-${name.toLowerCase()}`);
  }
});

test('a change from the node does not replace a file that has been edited since', async () => {
  const script = 'echo new >sent; mkdir d; cd d; seq 10001 | xargs touch';
  const one = { before: {}, after: {}, flags: '--input sent', script, edits: { sent: 'edited' } };
  const directory = project({ sent: 'old' });
  assert.equal((await interfaces['fetch']?.(one, directory, {}))?.code, 1);
  assert.equal(fs.readFileSync(join(directory, 'sent'), 'utf8'), 'edited');
  assert.deepEqual(keptIn(directory, 'set-aside'), ['new\n']);
});

test('with --discard-changes, files come back with the printed command, and Muster’s own are not sent', async () => {
  const directory = project({ 'main.c': 'old', '.muster/record': 'private' });
  const script = 'ls -A; echo new >main.c; echo 1 >main.o';
  const { stdout, stderr } = await succeed(
    directory,
    'run',
    '--sync',
    '--discard-changes',
    'sh',
    '-c',
    script,
  );
  assert.deepEqual([stdout, readTree(directory)], ['main.c\n', { 'main.c': 'old' }]);
  await succeed(directory, ...(/fetch \w+ --all/.exec(stderr)?.[0].split(' ') ?? []));
  assert.deepEqual(readTree(directory), { 'main.c': 'new\n', 'main.o': '1\n' });
  assert.deepEqual(keptIn(directory), ['old']);
});

test('a retained file replaces only what its task started from, or its own earlier result', async () => {
  const directory = project({ db: 'rows' });
  const script = 'head -c 9 /dev/urandom >"$(echo db)"';
  await succeed(directory, 'run', '--every', '@yearly', '--name', 'unsent', 'sh', '-c', script);
  assert.notEqual((await fetchNextRun(directory, 'unsent')).code, 0);
  assert.deepEqual(readTree(directory), { db: 'rows' });
  fs.rmSync(join(directory, 'db'));
  for (const _ of [1, 2]) assert.equal((await fetchNextRun(directory, 'unsent')).code, 0);

  writeTree(directory, { db: 'sent' });
  const flags = ['--detach', '--sync', '--discard-changes'];
  const id = (await succeed(directory, 'run', ...flags, 'sh', '-c', script)).stdout.trim();
  writeTree(directory, { db: 'edited' });
  assert.match((await muster(directory, 'fetch', id, '--all', '--follow')).stderr, /skipped files/);
  assert.deepEqual(readTree(directory), { db: 'edited' });
});

test('a schedule gets the files that its command names, and no project', async () => {
  const directory = project({
    log: 'start\n',
    'data/a': '1\n',
    job: '#!/bin/sh\nls; cat $1/a',
    other: '',
  });
  const args = ['run', '--every', '@yearly', '--name', 'named', 'sh', '-c', './job data >>log'];
  assert.match(
    (await succeed(directory, ...args)).stderr,
    /files of its command as they are today/,
  );
  assert.equal((await fetchNextRun(directory, 'named')).code, 0);
  assert.equal(readTree(directory)['log'], 'start\ndata\njob\nlog\n1\n');
});

async function fetchNextRun(directory: string, schedule: string) {
  const id = (await succeed(directory, 'schedules', 'run', schedule)).stdout.trim();
  return await muster(directory, 'fetch', id, '--follow');
}

test('an input directory stops at secrets and at links that leave it', async () => {
  const directory = project({ 'app/.env': 'A=1', 'app/main': 'x', 'keys/k': 'key' });
  fs.symlinkSync('../keys', join(directory, 'app/keys'));
  const list = ['run', '--input', 'app', 'sh', '-c', 'ls -A app'];
  assert.match((await muster(directory, ...list)).stderr, /app\/keys would be sent from outside/);
  writeTree(directory, { 'app/.musterignore': 'keys\n' });
  assert.match((await muster(directory, ...list)).stderr, /app\/\.env may contain secrets/);
  assert.match(
    (await muster(directory, 'map', 'cat', ':::', 'app/.env')).stderr,
    /may contain secrets/,
  );
  writeTree(directory, { 'app/.musterignore': 'keys\n!.env\n' });
  assert.equal((await succeed(directory, ...list)).stdout, '.env\n.musterignore\nmain\n');
});

test('the additions of items to one file are joined in the order of the list', async () => {
  const directory = project({ sums: 'start\n' });
  const script = 'sleep 0.{}; echo {} >>sums';
  await succeed(directory, 'map', script, ':::', '6', '3', '1', '1');
  assert.deepEqual(readTree(directory), { sums: 'start\n6\n3\n1\n1\n' });
});

test('a retry with updated inputs replaces the addition of the failed item', async () => {
  const directory = project({ log: 'start\n', a: '1', e: '', b: '1' });
  const script = 'echo {} >>log; test -s {}';
  await muster(directory, 'map', '--name', 'appends', script, ':::', 'a', 'e', 'b');
  writeTree(directory, { e: '1' });
  await succeed(directory, 'retry', 'appends', '--update-inputs');
  await succeed(directory, 'fetch', 'appends', '--follow');
  assert.equal(readTree(directory)['log'], 'start\na\ne\nb\n');
});

test('an item that fails does not replace its own file', async () => {
  const directory = project({ a: '1\n' });
  assert.equal((await muster(directory, 'map', 'echo 2 >>{}; touch b; false', ':::', 'a')).code, 1);
  assert.deepEqual(readTree(directory), { a: '1\n', b: '' });
});

test('a batch with a common scratch file is up to date after its first run', async () => {
  const directory = project({ a: '1', b: '2' });
  const args = ['map', '--reuse', '-j1', 'sleep 0.3; cat {} >log; cat {} >{}.out', ':::', 'a', 'b'];
  await succeed(directory, ...args);
  const tree = readTree(directory);
  assert.match((await succeed(directory, ...args)).stderr, /2 of 2 items are up to date/);
  assert.deepEqual(readTree(directory), tree);
});
