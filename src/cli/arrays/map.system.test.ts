/** Tests `muster map` on a real node, with GNU parallel as the oracle. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { missingPackages } from '../../../tests/setup/system-packages.js';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { shellWords, splitWords } from '../../lib/command-text.ts';
import { runCli, runCliToCompletion } from '../testing.ts';

const skip = missingPackages(['parallel']).length > 0 && 'GNU parallel is not installed';
const env = { SHELL: '/bin/bash', PARALLEL_SHELL: '/bin/bash' };
/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.69.${(process.pid >> 8) % 256}.${process.pid % 256}`;
let directory = '';
let home = '';

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'map-'));
  home = join(directory, 'home');
  const files = {
    letters: 'a\nb\n',
    digits: '1\n2\n3',
    table: ' a , b \nd,\n,e\n',
    tabs: 'a b\tc\r\n',
    nul: 'a\0b\nc\0',
  };
  for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text);
  const { code, stderr } = await runCli(['up', '--detach', '--bind', bind], { home });
  assert.equal(code, 0, stderr);
});

after(async () => {
  await runCli(['down', '--kill-tasks'], { home });
  await rm(directory, { recursive: true, force: true });
});

/** Splits a command line, in which `@name` is a file in the test directory. */
function wordsOf(line: string): string[] {
  const words = splitWords(line);
  assert.ok(words, line);
  return words.map((word) => word.replace(/^@/, `${directory}/`));
}

const map = (line: string, variables: Record<string, string> = env) =>
  runCliToCompletion(['map', '-k', ...wordsOf(line)], { home, env: variables });

/** Asserts that both programs print the same bytes. Returns both error outputs. */
async function compare(line: string) {
  const [expected, actual] = await Promise.all([
    promisify(execFile)('parallel', ['--will-cite', '-k', ...wordsOf(line)], {
      env: { ...env, PATH: process.env.PATH, HOME: directory },
      encoding: 'latin1',
    }),
    map(line),
  ]);
  assert.equal(actual.code, 0, `${line}: ${actual.stderr}`);
  assert.equal(actual.stdoutBytes.toString('latin1'), expected.stdout, line);
  return [actual.stderr, expected.stderr];
}

test('--dry-run prints the same commands as GNU parallel', { skip }, async () => {
  for (const line of [
    'echo ::: a b ::: 1 2 3 ::: x y',
    'echo ::: x y ::: a b c :::+ 1 2 ::: z',
    'echo ::: a b :::+ 1 2 3 :::+ x y z',
    '--xapply echo ::: a b c :::+ 1 2 ::: w x y z',
    '-a @letters -a @digits echo {2} ::: x',
    'echo :::: @letters @digits :::+ x y',
    'echo ::: p q r ::::+ @letters @digits',
    "echo {} {.} {/} {//} {/.} ::: .rc a/.rc a/ a/b/ / /x a//b a. a.b/c .. ./a '' a/b.c.d",
    'echo x{}y {.} {-1} {-2/} {1//} {2/.} {#} {x} {a,b} ::: a/b.c ::: d/e.f',
    `echo ::: 'a b' "it's" "''" a=b a,b a+b é '*' '$(id)' 'one\ntwo'`,
    '--colsep , echo {2} {1} {} :::: @table',
    String.raw`--tag -C '\t' echo {2} :::: @tabs`,
    "--colsep '(,)' -n 2 echo {-1} {4} ::: a,b c,d e,f",
    '--header : echo {a} {b/.} {} ::: a 1 2 ::: b x/y.z',
    '--header : --colsep , echo {b} {a} ::: a,b 1,2',
    '-n 2 echo {2} {1} {} ::: a b c',
    '-n2 echo {3} {} ::: a b c ::: 1',
    '-n 3 echo {3} ::: a',
    '-n0 echo x ::: a b',
    '-0 echo :::: @nul',
    "--quote echo 'a b{}' {2} ::: 'c d' ::: e",
    "::: echo ::: 'a  b'",
    "{1} {2} ::: 'echo a' ::: 'b  c'",
    "A={} env ::: 'b  c'",
  ]) {
    await compare(`--dry-run ${line}`);
  }
});

test('tasks print the same output as in GNU parallel', { skip }, async () => {
  for (const line of [
    `-j0 'printf [%s] x{}y {2.}' ::: "a 'b" '$(id)' ::: c.d ''`,
    "--colsep , 'printf [%s] {2} {1}' ::: 'a, b c' d,",
    `--tag -n 2 --quote printf [%s] x{}y ::: 'a b' '"' é`,
    String.raw`--tag printf ::: 'a\nb' '\377\rc\r\n\n' ''`,
    "--tag 'seq {2}' ::: é ::: 30000",
    "'[[ {} == a ]] && echo {1..3}-{}' ::: a",
    "::: 'echo a | tr a b'",
  ]) {
    await compare(line);
  }
  const [actual = '', expected = ''] = await compare("--tag 'echo {} >&2' ::: a");
  assert.ok(expected.endsWith('a\ta\n') && actual.endsWith('a\ta\n'), actual);
});

test('the names of inputs and outputs are literals, whatever their characters', async () => {
  const printable = String.fromCharCode(...Array.from({ length: 95 }, (_, at) => 32 + at));
  const names = ['talk [1080p]', 'camera-12:30', '{}*?', printable.replace('/', '')];
  for (const name of names) await writeFile(join(directory, `${name}.avi`), name);
  const line = "map --input {}:{/} --output {/.}.mp4 --output-dir @out 'cp {/} {/.}.mp4' :::";
  const files = names.map((name) => join(directory, `${name}.avi`));
  const { code, stderr } = await runCliToCompletion([...wordsOf(line), ...files], { home, env });
  assert.equal(code, 0, stderr);
  for (const name of names)
    assert.equal(await readFile(join(directory, 'out', `${name}.mp4`), 'utf8'), name);
});

test('exported variables and functions arrive only with the --env that a warning suggests', async () => {
  const exported = {
    ...env,
    RATE: '0.1',
    OTHER: 'x',
    'BASH_FUNC_show%%': '() { echo "$RATE ${1} {}"\n}',
  };
  const without = await map('show ::: a', exported);
  assert.notEqual(without.code, 0);
  assert.match(without.stderr, /; add --env show --env RATE\n/);
  const { stdoutBytes, stderr } = await map('--env show --env RATE show ::: a', exported);
  assert.equal(String(stdoutBytes), '0.1 a {}\n', stderr);
  assert.doesNotMatch(stderr, /warning/);
});

test('unsupported syntax is rejected before anything runs', async () => {
  const thousand = `::: ${'a '.repeat(1000)}`;
  for (const [line, message] of [
    ['echo {%} ::: a', /syntax: \{%\}/],
    ['echo {= s/a/b/ =} ::: a', /Perl expressions/],
    ['echo {1..} ::: a', /--plus/],
    ['echo {0} ::: a', /positions start at/],
    ['echo $PARALLEL_SEQ ::: a', /use \{#\}/],
    ['echo ${1} ::: a', /shell parameter/],
    ['echo ${} ::: a', /remove the \$/],
    [String.raw`'echo \{}' ::: a`, /remove the \\/],
    ['echo {3} ::: a ::: b', /\{3\} has no value/],
    ['echo ::: a :::', /list 2 of 2 is empty/],
    ['echo :::+ a', /must follow another list/],
    ['echo ::::', /requires a file/],
    ['echo :::: - -', /only one list/],
    ['echo :::: @missing', /cannot read/],
    ['echo :::: @nul', /--null/],
    [`echo ${thousand.repeat(3)}`, /1000000000 combinations/],
    ["--colsep '|' echo ::: a", /empty string/],
    ["--colsep '[[:space:]]' echo ::: a", /expression is invalid/],
    ['--link echo ::: a ::: b', /--xapply/],
    ['--workdir {} ls ::: a', /fixed path/],
    ['--output {1} touch {1} ::: a ::: 1 2', /tasks 1 and 2 would both download 'a'/],
    ['--tag --detach echo ::: a', /cannot be used with/],
    ['--dry-run --array 1-2 true', /cannot be used with/],
    ['--pipe cat', /unknown option/],
    ['-X echo ::: a', /unknown option/],
  ] as const) {
    const { code, stdout, stderr } = await map(line);
    assert.deepEqual([code, stdout], [2, ''], line);
    assert.match(stderr, message);
  }
});

test('--shell overrides the user’s shell, and an unsupported shell falls back to sh', async () => {
  const line = "'echo ${BASH_VERSION:+bash} {}' ::: a";
  assert.equal((await map(`--shell bash ${line}`, { SHELL: '/bin/zsh' })).stdout, 'bash a\n');
  const { code, stderr } = await map(line, { SHELL: '/usr/bin/fish' });
  assert.equal(code, 0, stderr);
  assert.match(stderr, /fish is not supported; using sh/);
});

test('a batch from standard input uploads and downloads one file per item', async () => {
  const line = "map -n 2 --input {} --output {}.out 'for f in {}; do cat $f $f > $f.out; done'";
  const options = { home, env, cwd: directory, stdin: 'letters\ndigits\ntabs\n' };
  const { code, stderr } = await runCli(wordsOf(line), options);
  assert.equal(code, 0, stderr);
  for (const name of ['letters', 'digits', 'tabs']) {
    const text = await readFile(join(directory, name), 'utf8');
    assert.equal(await readFile(join(directory, `${name}.out`), 'utf8'), text + text);
  }
});

test('each sweep has its own directory, with the parameters of its items', async () => {
  const sweeps = new Map<string, string>();
  for (const value of ['0.1', '0.3']) {
    const { stderr } = await map(`-o score --into @results 'echo {} >score' ::: ${value}`);
    sweeps.set(value, /results are in (\S+),/.exec(stderr)?.[1] ?? stderr);
  }
  for (const [value, path] of sweeps) {
    assert.equal(await readFile(join(path, '1/score'), 'utf8'), `${value}\n`);
    assert.equal(await readFile(join(path, '1.parameters.json'), 'utf8'), `["${value}"]\n`);
  }
});

test('a sweep keeps the earlier results that its named outputs replace', async () => {
  const sweep = async (items: string) =>
    (await map(`-o 'out/r{#}' --into @named 'mkdir -p out; echo {} >out/r{#}' ::: ${items}`))
      .stderr;
  assert.doesNotMatch(await sweep('a same'), /replaced/);
  const stderr = await sweep('b same');
  const [, kept = stderr, id = ''] = /content is in (\S+\/replaced\/(g\d+))/.exec(stderr) ?? [];
  const named = join(directory, 'named');
  await writeFile(join(named, 'out/r1'), 'edited\n');
  await runCliToCompletion(['fetch', id, '--into', named], { home });
  const versions = [kept, `${kept}-2`, named].map((top) => readFile(join(top, 'out/r1'), 'utf8'));
  assert.deepEqual(await Promise.all(versions), ['a\n', 'edited\n', 'b\n']);
  await assert.rejects(readFile(join(kept, 'out/r2')), { code: 'ENOENT' });
});

test('retrying all failed items of a job array continues its pipeline', async () => {
  const muster = async (line: string) =>
    (await runCliToCompletion(wordsOf(line), { home, env })).stdout.trim();
  const script = 'test {} = ok || test -e state/tried || { touch state/tried; exit 1; }';
  const id = await muster(`map -d --checkpoint state 'mkdir -p state; ${script}' ::: a ok b`);
  await muster(`run -d --name report --after ${id}:ok -- echo continued`);
  await muster(`wait ${id} report`);
  const completed = await muster(`tasks show -q ${id}.2`);
  // A retry of the array would also run the third item.
  assert.match(await muster(`retry ${id}.1 ${id}.2`), /^\w{10,}\n\w{10,}$/);
  assert.equal(await muster(`retry ${id}.1 ${id}.3`), id);
  assert.equal(await muster('logs --follow report'), 'continued');
  assert.equal(await muster(`tasks show -q ${id}.2`), completed);
});

test('a failed task is reported with its item or index', async () => {
  const { code, stderr } = await map("'test {1} = fig' ::: fig 'ripe pear' ::: 7");
  assert.equal(code, 1);
  assert.match(stderr, /^muster: item 'ripe pear' 7 \(task \w+\) failed on \S+: exit code 1$/m);
  assert.doesNotMatch(stderr, /item fig/);
  assert.match((await map("--array 4-4 'exit 3'")).stderr, /index 4 .*: exit code 3/);
});

test('the script of sh -c stays in one piece, and its items are not code', async () => {
  for (const command of ["sh -c 'echo got {}'", `sh -c 'echo got "$1"' _ {}`])
    assert.equal((await map(`-- ${command} ::: 'a; exit 1'`)).stdout, 'got a; exit 1\n');
});

test('a failure of run or map names --packages and srun if a virtual environment is active', async () => {
  const context = { home, env: { VIRTUAL_ENV: '/home/ann/.venv' } };
  const { stderr } = await runCliToCompletion(['run', '--no-stdin', '--', 'false'], context);
  assert.match(stderr, /\.venv; .*--packages.* srun /);
  const mapped = await map('false ::: a b', context.env);
  assert.equal(mapped.stderr.match(/\.venv; .*--packages.* srun /g)?.length, 1);
  assert.match(mapped.stderr, /2 of 2 failed; retry them/);
});

test('a map over local files prints a command that works, instead of a retry', async () => {
  const cwd = join(directory, 'films');
  await mkdir(join(cwd, 'out'), { recursive: true });
  for (const name of ['dog.mov', "Ann's cat.mov", 'title.txt'])
    await writeFile(join(cwd, name), name);
  const typed = [
    '-j',
    '2',
    't=title; cat $t.txt {} > out/{.}.mp4',
    ':::',
    "Ann's cat.mov",
    'dog.mov',
  ];
  const { stderr } = await runCli(['map', ...typed], { home, env, cwd });
  assert.doesNotMatch(stderr, /retry/);
  const [, corrected = assert.fail(stderr)] = /instead:\n {2}(.*)/.exec(stderr) ?? [];
  const script = ['-c', `muster() { ${shellWords(musterCommand)} "$@"; }; ${corrected}`];
  const second = await runCli(script, { home, env, cwd, program: ['bash'] });
  assert.equal(second.code, 0, second.stderr);
  assert.equal(await readFile(join(cwd, "out/Ann's cat.mp4"), 'utf8'), "title.txtAnn's cat.mov");
  const failing = await runCli(['map', '--input', '{}', 'false', ':::', 'dog.mov'], {
    home,
    env,
    cwd,
  });
  assert.doesNotMatch(failing.stderr, /hint/);
});
