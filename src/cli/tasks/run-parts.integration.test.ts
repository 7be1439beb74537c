/** Tests the helpers of `muster run`: specs, environment files, inputs, outputs and exit codes. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { normalizeGlob, selectOutputs } from '../../client/delivery/selection.ts';
import { withRetryChanges } from '../../core/tasks/model/retry-changes.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { parseVariables } from './env-file.ts';
import { collectInputs, splitInput } from './inputs.ts';
import { requeueNotice, taskExitCode } from './notices.ts';
import { prepareDirectory } from './outputs.ts';
import { portsOf, taskEnvironment, taskSpec } from './spec.ts';

async function makeDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'cli-run-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

test('the spec contains only the given flags', () => {
  const deps = { env: {}, inputs: [], stdin: false };
  assert.deepEqual(taskSpec(['ls', '-l'], {}, deps), { command: ['ls', '-l'] });
});

test('every flag maps to its spec field', () => {
  const input = { path: 'a', sha256: '0'.repeat(64), size_bytes: 1 };
  const spec = taskSpec(
    ['job'],
    {
      node: 'nas',
      tag: ['ssd', 'fast'],
      platform: 'linux',
      arch: 'arm64',
      cpus: 1.5,
      memory: 2 ** 30,
      disk: 10,
      gpus: 1,
      pids: 100,
      isolation: 'sandbox',
      network: true,
      output: ['out/*'],
      timeout: 60_000,
      grace: 30_000,
      onOom: 'continue',
      retries: 3,
      retryDelay: 500,
      onDisconnect: 'exclusive',
      replaceAfter: 5000,
      queueIfUnsatisfiable: true,
      name: 'nightly',
      priority: 'high',
    },
    { env: { A: '1' }, inputs: [input], stdin: true },
  );
  assert.deepEqual(spec, {
    command: ['job'],
    name: 'nightly',
    env: { A: '1' },
    stdin: 'stream',
    inputs: [input],
    outputs: ['out/*'],
    resources: { cpus: 1.5, memory_bytes: 2 ** 30, disk_bytes: 10, gpus: 1 },
    limits: { pids: 100 },
    requirements: { node: 'nas', platform: 'linux', architecture: 'arm64', tags: ['ssd', 'fast'] },
    isolation: 'sandbox',
    network: true,
    priority: 'high',
    timeout_ms: 60_000,
    grace_ms: 30_000,
    on_oom: 'continue',
    max_retries: 3,
    retry_delay_ms: 500,
    on_disconnect: 'exclusive',
    replace_after_ms: 5000,
    queue_if_unsatisfiable: true,
  });
});

test('--gpus all requests every GPU, until a retry gives a count', () => {
  const spec = taskSpec(['true'], { gpus: 'all' }, { env: {}, inputs: [], stdin: false });
  assert.deepEqual(spec.resources, { gpus: 1, all_gpus: true });
  assert.deepEqual(withRetryChanges(spec, { resources: { gpus: 2 } }).resources, { gpus: 2 });
});

test('mem: inputs need a handle and mem: outputs need a path', () => {
  const deps = { env: {}, inputs: [], stdin: false };
  const of = (options: object) => taskSpec(['true'], options, deps);
  assert.throws(() => of({ input: ['mem:data'] }), /invalid memory handle/);
  assert.throws(() => of({ output: ['mem:'] }), /requires a path/);
});

test('variables come from files, from flags, and from the caller’s environment for a bare name', () => {
  const env = taskEnvironment(['A=x=y', 'HOME', 'B='], { A: 'file', C: '3' }, { HOME: '/root' });
  assert.deepEqual(env, { A: 'x=y', HOME: '/root', B: '', C: '3' });
});

test('a repeated flag with another value for the same name is rejected, instead of dropping one', () => {
  const deps = { env: {}, inputs: [], stdin: false };
  const conflicts = [
    { secret: ['token=TOKEN', 'token=/run/secrets/token'] },
    { after: ['a:ok', 'a:failed'] },
    { link: ['db:5432', 'db:80'] },
  ];
  for (const options of conflicts)
    assert.throws(() => taskSpec(['ls'], options, deps), {
      details: /^an earlier --\w+ also names/,
    });
  assert.throws(() => portsOf(['admin=1', 'admin=2']), {
    message: "--port: invalid value 'admin=2'",
  });
  assert.deepEqual(taskSpec(['ls'], { secret: ['A', 'A=A'] }, deps).secrets, { A: 'A' });
});

test('an invalid line in an environment file is rejected with its line number', () => {
  const text = '# all\n\nA=1\r\nexport B = "x\nno = line\ny" # two\nC=\nD=\'"\'\nE="open\n';
  assert.deepEqual(
    { ...parseVariables(Buffer.from(text), 'env') },
    { A: '1', B: 'x\nno = line\ny', C: '', D: '"', E: '"open' },
  );
  const hashes = 'A=p#ss#\nB=a #b\nC=#c\nD="x#y"\nE=it\'s #1\nF=two w#rds # three\n';
  assert.deepEqual(
    { ...parseVariables(Buffer.from(hashes), 'env') },
    { A: 'p#ss#', B: 'a', C: '#c', D: 'x#y', E: "it's", F: 'two w#rds' },
  );
  for (const wrong of ['SECRET', 'A: 1', 'two words=1', '=1', 'Ü=1', '2=1']) {
    assert.throws(() => parseVariables(Buffer.from(`A="\n"\n${wrong}\nB=1\n`), 'env'), {
      details: 'env line 3',
    });
  }
});

test('an environment file may have a BOM and CRLF, and other encodings are named in the error', () => {
  const windows = Buffer.from('\ufeffA=1\r\nB="two"\r\n');
  assert.deepEqual({ ...parseVariables(windows, 'env') }, { A: '1', B: 'two' });
  assert.deepEqual({ ...parseVariables(Buffer.from('\ufeffA=1', 'utf16le'), 'env') }, { A: '1' });
  assert.throws(() => parseVariables(Buffer.from('A=caf\xe9', 'latin1'), 'env'), {
    message: 'env is not valid UTF-8',
  });
});

test('a colon splits an input unless it is part of an existing file’s name', () => {
  const no = () => false;
  assert.deepEqual(splitInput('data.csv', no), { local: 'data.csv', path: 'data.csv' });
  assert.deepEqual(splitInput('/a/b/data.csv', no), { local: '/a/b/data.csv', path: 'data.csv' });
  assert.deepEqual(splitInput('a/:in', no), { local: 'a/', path: 'in' });
  assert.deepEqual(splitInput('a:b:c', no), { local: 'a:b', path: 'c' });
  assert.deepEqual(
    splitInput('a:b', (path) => path === 'a:b'),
    { local: 'a:b', path: 'a:b' },
  );
  assert.deepEqual(splitInput(':x', no), { local: ':x', path: ':x' });
});

test('directories are expanded, only symlinks that leave them are followed, and a file can go into a directory', async (t) => {
  const directory = await makeDirectory(t);
  await mkdir(join(directory, 'd/sub'), { recursive: true });
  await writeFile(join(directory, 'd/b'), 'b');
  await writeFile(join(directory, 'd/sub/a'), 'a');
  await symlink('b', join(directory, 'd/link'));
  await symlink('../b', join(directory, 'd/sub/up'));
  const paths = async (flag: string) =>
    (await collectInputs({ remoteCaller: null }, [flag])).map(
      ({ file }) => file.path + (file.link ? ` -> ${file.link}` : ''),
    );
  assert.deepEqual(await paths(join(directory, 'd/sub')), ['sub/a', 'sub/up', 'sub']);
  assert.deepEqual(await paths(`${join(directory, 'd/sub')}/:in/x/`), [
    'in/x/a',
    'in/x/up',
    'in/x',
  ]);
  assert.deepEqual(await paths(`${join(directory, 'd')}:.`), [
    'b',
    'sub/a',
    'link -> b',
    'sub',
    'sub/up -> ../b',
  ]);
  assert.deepEqual(await paths(`${join(directory, 'd/b')}:in/`), ['in/b']);
  assert.deepEqual(await paths(`${join(directory, 'd/b')}:.`), ['b']);
});

test('file names need not be valid UTF-8', async (t) => {
  const directory = await makeDirectory(t);
  await mkdir(Buffer.from(`${directory}/d\xe9`, 'latin1'));
  await writeFile(Buffer.from(`${directory}/d\xe9/caf\xe9`, 'latin1'), 'menu');
  await writeFile(join(directory, 'ü'), '');
  const inputs = await collectInputs({ remoteCaller: null }, [`${directory}:.`]);
  assert.deepEqual(
    inputs.map(({ file }) => [file.path, file.size_bytes]),
    [
      ['d\\xE9/caf\\xE9', 4],
      ['ü', 0],
      ['d\\xE9', 0],
    ],
  );
});

test('special files are skipped and reported inside a directory, but rejected when named directly', async (t) => {
  const directory = await makeDirectory(t);
  const pipe = join(directory, 'pipe');
  const link = join(directory, 'link');
  execFileSync('mkfifo', [pipe]);
  await symlink('/nowhere', link);
  await writeFile(join(directory, 'file'), '');
  const skipped: string[] = [];
  const inputs = await collectInputs({ remoteCaller: null }, [`${directory}:.`], (path) =>
    skipped.push(path),
  );
  assert.deepEqual(
    inputs.map(({ file }) => file.path),
    ['file'],
  );
  assert.deepEqual(skipped, [link, pipe]);
  await assert.rejects(collectInputs({ remoteCaller: null }, [pipe]), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(collectInputs({ remoteCaller: null }, [link]), { code: 'NOT_FOUND' });
});

test('inputs that collide, escape, form cycles or exceed the limit are rejected', async (t) => {
  const directory = await makeDirectory(t);
  await writeFile(join(directory, 'a'), 'a');
  const a = join(directory, 'a');
  await assert.rejects(
    collectInputs({ remoteCaller: null }, [a, `${a}:a`]),
    /the same destination/,
  );
  for (const path of ['..', '../x', '/etc/x', '', 'x/../../y']) {
    await assert.rejects(
      collectInputs({ remoteCaller: null }, [`${a}:${path}`]),
      /must be inside the work directory/,
      path,
    );
  }
  await assert.rejects(collectInputs({ remoteCaller: null }, [join(directory, 'none')]), {
    code: 'NOT_FOUND',
  });
  await mkdir(join(directory, 'round'));
  await symlink('../round', join(directory, 'round/again'));
  await writeFile(join(directory, 'round/f'), '');
  await assert.rejects(collectInputs({ remoteCaller: null }, [join(directory, 'round')]), {
    code: 'INVALID_ARGUMENT',
  });
  for (const name of ['left', 'right']) await symlink('../round', join(directory, 'round', name));
  await rm(join(directory, 'round/f'));
  await assert.rejects(collectInputs({ remoteCaller: null }, [join(directory, 'round')]), {
    code: 'INVALID_ARGUMENT',
  });
  await mkdir(join(directory, 'many'));
  for (let i = 0; i <= taskLimits.filesPerTaskMax; i++)
    await writeFile(join(directory, `many/${i}`), '');
  await assert.rejects(
    collectInputs({ remoteCaller: null }, [join(directory, 'many')]),
    /too many files/,
  );
});

test('only matching outputs are selected, and unmatched globs are reported', () => {
  const globs = ['./out/*', 'logs/', '*.txt', 'deep/**/x', 'none', 'out/b'].map(normalizeGlob);
  const expected = ['out/a', 'logs/a/b', 'a.txt', 'deep/1/2/x', 'out/dir/file'];
  const others = ['.bashrc', 'other/a', 'a.txt.exe', 'deep/y', 'out'];
  const outputs = [...expected, ...others].map((path) => ({ path, sha256: '', size_bytes: 0 }));
  const { files, unmatched } = selectOutputs(outputs, { patterns: globs });
  assert.deepEqual(
    files.map(({ path }) => path),
    expected,
  );
  assert.deepEqual(unmatched, ['none', 'out/b']);
});

test('the output directory is created, and rejected if it is not writable', async (t) => {
  const directory = await makeDirectory(t);
  await prepareDirectory(join(directory, 'a/b'));
  await prepareDirectory(join(directory, 'a/b'));
  assert.ok((await stat(join(directory, 'a/b'))).isDirectory());
  await writeFile(join(directory, 'file'), '');
  for (const wrong of [
    join(directory, 'file'),
    join(directory, 'file/x'),
    '/proc/x',
    '/proc/x/y',
  ]) {
    await assert.rejects(prepareDirectory(wrong), { code: 'INVALID_ARGUMENT' }, wrong);
  }
});

test('the exit code is the command’s, 128 + n for a signal, 8 for a timeout, else 1', () => {
  const code = (
    state: Parameters<typeof taskExitCode>[0]['state'],
    exit: number | null,
    signal: string | null = null,
  ) => taskExitCode({ state, exit_code: exit, signal });
  assert.equal(code('completed', 0), 0);
  assert.equal(code('failed', 3), 3);
  assert.equal(code('failed', null, 'SIGKILL'), 137);
  assert.equal(code('failed', null, 'SIGWHAT'), 128);
  assert.equal(code('timeout', null, 'SIGTERM'), 8);
  assert.equal(code('failed', null), 1);
  assert.equal(code('failed', 0), 1);
  assert.equal(code('cancelled', null), 1);
  assert.equal(code('cancelled', null, 'SIGINT'), 130);
});

test('only a running task that waits again gets a notice, with the reason', () => {
  const event = { state: 'pending', attempt: 1, node: 'a', reason: 'timed out after 1s' } as const;
  assert.equal(
    requeueNotice('running', event),
    'muster: attempt 1 ended (timed out after 1s); the task will run again',
  );
  assert.equal(requeueNotice(undefined, event), undefined);
  assert.equal(requeueNotice('pending', { ...event, state: 'queued' }), undefined);
  assert.equal(requeueNotice('running', { ...event, state: 'timeout' }), undefined);
});
