/** Tests `--input TASK:PATH`, task files and large input directories with the real CLI and a real node. */
import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readdirSync, symlinkSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { missingPackages } from '../../../../tests/setup/system-packages.js';
import { connect } from '../../../client/client.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { syncNode } from '../testing.ts';

const node = syncNode(73);
const { muster, succeed, project } = node;
const sandboxed = { skip: missingPackages(['bubblewrap']).length > 0 && 'needs bubblewrap' };
const empty = project({});
const words = (flags: string, script: string) => [
  'run',
  ...flags.split(' '),
  '--',
  'sh',
  '-c',
  script,
];
const run = async (flags: string, script: string, cwd = empty) =>
  (await succeed(cwd, ...words(flags, script))).stdout.trim();
const start = (flags: string, script: string) => run(`--detach -q ${flags}`, script);

async function assertFails(flags: string, error: RegExp, cwd = empty) {
  const { code, stdout, stderr } = await muster(cwd, ...words(flags, 'echo ran'));
  assert.notEqual(code, 0);
  assert.equal(stdout, '');
  assert.match(stderr, error);
}

before(node.start);
after(node.stop);

test('a task waits for the output that it names, and gets nothing else', async () => {
  await start(
    '--name prepare -o out',
    'sleep 1; mkdir out; echo a >out/a; echo b >out/b; ln -s b out/best',
  );
  const flags = '--input prepare:out/a --input prepare:out/best:model';
  assert.equal(await run(flags, 'cat out/a model; ls out'), 'a\nb\na');
  await assertFails('--input prepare:other', /prepare has no output other/);
  await assertFails('--input prepare:out/c', /prepare did not produce out\/c/);
  await assertFails('--input prepar:out', /neither a local file nor one of your tasks/);
  await assertFails(
    '--input prepare:out',
    /both a local path and a task/,
    project({ 'prepare/x': '' }),
  );
  await assertFails('--input prepare:out --every @daily', /schedule cannot read the outputs/);
});

test('the outputs of a failed task are passed only on request', async () => {
  await start('--name broken -o log', 'echo partial >log; exit 1');
  await assertFails('--input broken:log', /not satisfied/);
  assert.equal(await run('--input broken:log --after broken:any', 'cat log'), 'partial');
});

test('retries continue a pipeline once, through tasks and job arrays', async () => {
  for (const name of ['left', 'right'])
    await start(`--name ${name} --timeout 100ms -o ${name}`, `sleep 0.5; echo ${name} >${name}`);
  await start('--name both --input left:. --input right:. -o both', 'cat left right >both');
  const array = await start('--array 1-1 --input both:. -o copy', 'cp both copy');
  await start(`--name final --input ${array}:copy`, 'cat 1/copy');
  for (const name of ['left', 'right']) {
    assert.notEqual((await muster(empty, 'wait', 'final', name)).code, 0);
    await succeed(empty, 'retry', name, '--timeout', '1m');
  }
  await succeed(empty, 'wait', 'final');
  assert.equal((await succeed(empty, 'logs', 'final')).stdout, 'left\nright\n');
  const { stdout } = await succeed(empty, 'ps', '-q', '--name', 'both');
  assert.equal(stdout.trim().split('\n').length, 3);
});

test('a task file passes outputs along, and --reuse repeats only the steps whose inputs changed', async () => {
  const submit = async (script: string) => {
    const tasks = {
      train: { command: 'cat data /proc/sys/kernel/random/uuid', after: ['first'] },
      first: { command: script, output: ['data'] },
    };
    const root = project({ 'tasks.json': JSON.stringify(tasks) });
    const [id = ''] = (await succeed(root, 'submit', '--reuse', 'tasks.json')).stdout.split('\n');
    await succeed(root, 'tasks', 'wait', id);
    return (await succeed(root, 'logs', id)).stdout;
  };
  const result = await submit('echo 1 >data');
  assert.match(result, /^1\n/);
  assert.equal(await submit('true; echo 1 >data'), result);
  assert.match(await submit('echo 2 >data'), /^2\n/);
});

test('job arrays read and provide outputs', async () => {
  await start('--name split -o part', 'mkdir part; echo x >part/a; echo y >part/b');
  const flags = '--detach --name upper --input split:part/{} -o result'.split(' ');
  await succeed(empty, 'map', ...flags, 'cat part/* | tr xy XY >result; : {}', ':::', 'a', 'b');
  assert.equal(
    await run('--input upper:result:all', 'grep -r . all | sort'),
    'all/1/result:X\nall/2/result:Y',
  );
  const escaping = await muster(
    empty,
    'map',
    '--input',
    'split:part/a:{}',
    'true',
    ':::',
    'long-name',
    '../x',
  );
  assert.match(escaping.stderr, /task_inputs/);
});

test('a file that one element of a job array lacks fails the reader', async () => {
  const flags = '--detach --name uneven -o out'.split(' ');
  await succeed(empty, 'map', ...flags, 'mkdir out; touch out/{}', ':::', 'score', 'log');
  await assertFails('--input uneven:out/score', /g\d+\.2 did not produce out\/score/);
  assert.equal(await run('--input uneven:out', 'echo */out/*'), '1/out/score 2/out/log');
});

test('outputs that are stored as an archive can be selected, and may not overlap', async () => {
  const count = taskLimits.outputsListedMax + 1;
  await start(
    '--name many -o d -o e',
    `mkdir d; echo e >e; touch -d @1000 e; cd d; seq ${count} | xargs touch`,
  );
  const script = 'ls x/y | wc -l; cat f; stat -c %Y f; ls';
  assert.equal(await run('--input many:d:x/y --input many:e:f', script), `${count}\ne\n1000\nf\nx`);
  await assertFails('--input many:d/0', /did not produce d\/0/);
  await assertFails('--input many:d --input many:e:d/1', /two inputs have the path "d\/1"/);
  await assertFails('--input many:. --input e', /two inputs have the path e/, project({ e: '' }));
});

test('links among outputs are selected the same whether they are listed or archived', async () => {
  const describe = async (count: number) => {
    const id = await start(
      '-o o',
      `mkdir -p o/pad o/run o/set; cd o; echo m >run/m; chmod 750 run/m; touch -d @1000 run/m
      ln -s m run/same; ln -s run latest; ln -s latest/same best; ln -s ../best set/a; ln -s ../run/m set/b
      cd pad; ln -s ../run up; seq ${count} | xargs touch`,
    );
    await assertFails(`--input ${id}:o/pad`, /o\/pad\/up.* leaves/);
    const selections = ['best', 'best:.', 'latest:directory', 'latest/m:through', 'set'];
    return await run(
      selections.map((path) => `--input ${id}:o/${path}`).join(' '),
      `grep -r . * | sort; find * -type f -printf '%p %m %T@\\n' -o -printf '%p %y %l\\n' | sort`,
    );
  };
  const listed = await describe(1);
  assert.match(listed, /^best:m.*directory\/same l m.*o\/set\/b 750 1000/s);
  assert.equal(await describe(taskLimits.outputsListedMax), listed);
});

test('the outputs that a waiting task needs cannot be deleted', async () => {
  const source = await start('-o kept', 'echo kept >kept');
  const gate = await start('--name gate', 'sleep 600');
  const reader = await start(`--after ${gate}:any --input ${source}:kept`, 'cat kept');
  await succeed(empty, 'tasks', 'wait', source);
  const client = await connect({ socketPath: join(node.home, 'muster.sock') });
  await assert.rejects(client.request('DELETE /tasks/:id', { id: source }), /still needs/);
  await client.close();
  await succeed(empty, 'prune', '--unused', '0', '--yes');
  await succeed(empty, 'tasks', 'cancel', gate);
  await succeed(empty, 'tasks', 'wait', reader);
  assert.equal((await succeed(empty, 'logs', reader)).stdout, 'kept\n');
});

test('an environment is rebuilt when a received lock file changes', sandboxed, async () => {
  for (const version of ['1', '2']) {
    const lock = await start('-o uv.lock', `echo ${version} >uv.lock`);
    const flags = ['--input', `${lock}:.`, '--no-network', '--setup', 'cp *.lock env'];
    assert.equal((await succeed(empty, 'run', ...flags, 'cat', 'env')).stdout, `${version}\n`);
  }
});

test('a directory arrives the same whether it is listed or archived', async () => {
  const describe = async (count: number) => {
    const padding = Array.from({ length: count }, (_, at) => [`data/pad/${at}`, ''] as const);
    const rules = { 'data/.gitignore': '*', 'data/.musterignore': '!*' };
    const files = { ...rules, 'data/.git/ü': 'git', 'other/o': 'outside' };
    const root = project({ ...files, ...Object.fromEntries(padding) });
    mkdirSync(join(root, 'data/empty'));
    symlinkSync('.git/ü', join(root, 'data/inner'));
    symlinkSync('../other/o', join(root, 'data/file'));
    symlinkSync('../other', join(root, 'data/directory'));
    for (const path of Object.keys(files)) utimesSync(join(root, path), 1000, 1000);
    chmodSync(join(root, 'other/o'), 0o640);
    const script = `test $(ls in/pad | wc -l) = ${count} && echo new >new && cat in/file in/inner &&
      find in -name pad -prune -o -type f -printf '%p %m %T@\\n' -o -printf '%p %y %l\\n' | sort`;
    const listing = await run('--input data:in', script, root);
    const download = project({});
    await succeed(download, 'fetch', '--all', '@last');
    assert.deepEqual(
      readdirSync(download).toSorted(),
      ['.muster', 'new'],
      'unchanged inputs are not results',
    );
    return listing;
  };
  const listed = await describe(1);
  assert.match(listed, /^outsidegit.*in\/directory\/o 640 1000.*in\/inner l \.git/s);
  assert.equal(await describe(taskLimits.filesPerTaskMax + 1), listed);
});

test('each item of a map can have a directory that is too large to list', async () => {
  const max = taskLimits.filesPerTaskMax;
  // `medium` exceeds the limit only together with the common inputs.
  const counts = { large: max + 1, medium: max - 5, small: 2, common: 10, packed: max };
  const files = Object.entries(counts).flatMap(([name, length]) =>
    Array.from({ length }, (_, at) => [`${name}/${at}`, ''] as const),
  );
  const flags = '--keep-order --input {} --input common --input packed'.split(' ');
  const items = ['large', 'medium', 'small', 'large'] as const;
  const script = 'echo {} $(find $(ls) -type f | wc -l)';
  const { stdout } = await succeed(
    project(Object.fromEntries(files)),
    'map',
    ...flags,
    script,
    ':::',
    ...items,
  );
  const shared = counts.common + counts.packed;
  assert.equal(stdout, items.map((name) => `${name} ${counts[name] + shared}\n`).join(''));
});

test('directories arrive although their paths exceed the size of a spec or of a request', async () => {
  const parents = `${'é'.repeat(120)}/`.repeat(3);
  const withFiles = (length: number) =>
    project(Object.fromEntries(Array.from({ length }, (_, at) => [`d/${parents}${at}`, ''])));
  assert.equal(await run('--input d', 'find d -type f | wc -l', withFiles(900)), '900');

  const length = Math.ceil(taskLimits.requestBytesMax / 400 / Buffer.byteLength(parents));
  const items = Array.from({ length }, (_, at) => `item${at}`);
  const args = ['map', '--input', 'd:{}', 'find {} -type f | wc -l', ':::', ...items];
  assert.equal((await succeed(withFiles(400), ...args)).stdout, '400\n'.repeat(length));
});

test('the archives of every item must have been uploaded', async (t) => {
  const client = await connect({ socketPath: join(node.home, 'muster.sock') });
  t.after(() => client.close());
  const missing = { path: 'd', archives: [{ sha256: 'a'.repeat(64), size_bytes: 1 }] };
  const items = [{ text: 'longest' }, { text: 'x', input_directories: [missing] }];
  await assert.rejects(client.request('POST /arrays', { spec: { command: ['true'] }, items }), {
    details: /items\/1/,
  });
});
