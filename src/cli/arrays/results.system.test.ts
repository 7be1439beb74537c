/** Tests collecting the results of job arrays on a real node whose file store overflows. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { externalAttemptsDirectory } from '../../lib/system/task-paths.ts';
import { runCli } from '../testing.ts';

/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.32.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const directory = await mkdtemp(join(tmpdir(), 'results-'));
const home = join(directory, 'home');
const limits = { MUSTER_FILES_KEEP_MAX: '1m', MUSTER_FILES_ACCOUNT_MAX: '8m' };

/** Runs a command line, followed by a script. */
function muster(line: string, script?: string, env: Record<string, string> = {}) {
  const args = [...line.split(' '), ...(script ? ['sh', '-c', script] : [])];
  return runCli(args, { home, cwd: directory, env });
}

async function succeed(...args: Parameters<typeof muster>): Promise<string> {
  const { code, stdout, stderr } = await muster(...args);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

const start = () => succeed(`system up --detach --bind ${bind}`, '', limits);
const show = async (id: string): Promise<JobArrayView> =>
  JSON.parse(await succeed(`arrays show ${id} --format json`));

before(start);
after(async () => {
  await muster('system down --kill-tasks');
  await rm(directory, { recursive: true, force: true });
});

/** Deletes the stored output with this line of text. */
async function lose(line: string): Promise<void> {
  const sha256 = createHash('sha256').update(`${line}\n`).digest('hex');
  await rm(join(home, 'blobs', sha256.slice(0, 2), sha256));
}

/** Deletes a task's long log from the node. */
async function deleteLog(taskId: string): Promise<void> {
  const places = [join(home, 'attempts'), externalAttemptsDirectory(home)];
  const logs = places.map((attempts) => join(attempts, 'ended', `${taskId}.1`));
  await rm(await until('the log is retained', () => logs.find(existsSync)), { recursive: true });
}

test('fetch delivers what exists, and a retry recreates the rest', async () => {
  // Item 1 fails until the retry gives it a whole CPU.
  const script =
    'i=$MUSTER_INDEX; [ $i != 1 ] || [ $MUSTER_CPUS = 1 ] || exit 3; echo a$i > a; echo b$i > b';
  const id = await succeed('run -d --name sweep --array 1-4 --cpus 0.5 -o a -o b', script);
  await muster(`tasks wait ${id}`);
  await lose('a2');
  const first = await muster('fetch sweep');
  assert.equal(first.code, 1);
  assert.match(first.stderr, new RegExp(`${id}\\.2: the output is no longer stored`));
  assert.match(first.stderr, / 2 fetched, 1 failed, 1 missing, 0 unfinished; .* retry g\d+\n$/);
  assert.deepEqual(await readdir(join(directory, id, '2')), ['b']);

  // The owner has item 3 already, so it must not run again.
  await lose('a3');
  await succeed('tasks retry sweep --cpus 1');
  const second = await muster('fetch sweep --follow');
  assert.match(second.stderr, / 4 fetched, 0 failed, 0 missing, 0 unfinished\n$/);
  assert.doesNotMatch(second.stderr, /failed on/);
  assert.equal(second.code, 0);
  assert.equal((await succeed(`tasks list --array ${id} --quiet`)).split('\n').length, 6);

  assert.match(
    (await muster('fetch sweep --into other')).stderr,
    / 3 fetched, 0 failed, 1 missing/,
  );
  await succeed('tasks retry sweep');
  await succeed('fetch sweep --into other --follow');
  assert.match((await muster('tasks retry sweep')).stderr, /nothing to retry/);
});

test('the retry of one item does not take over the name of its job array', async () => {
  const id = await succeed('run -d --name named --array 1-2 -o out', 'echo $MUSTER_INDEX > out');
  await succeed(`tasks wait ${id}`);
  await succeed(`tasks wait ${await succeed(`tasks retry ${id}.1`)}`);
  assert.match((await muster('fetch named')).stderr, new RegExp(`${id}: 2 fetched`));
});

test('fetch before the first result prints only how to wait', async () => {
  const id = await succeed('run -d --array 1-2 -o out', 'sleep 600');
  const { code, stderr } = await muster(`fetch ${id}`);
  assert.match(stderr, /0 fetched, 0 failed, 0 missing, 2 unfinished; .* fetch g\d+ --follow\n$/);
  assert.equal(code, 1);
  await succeed(`tasks cancel ${id}`);
});

test('fetch counts unfinished items, and fails', async () => {
  const script = '[ $MUSTER_INDEX = 1 ] || sleep 600; echo done > out';
  const id = await succeed('run -d --array 1-3 --max-running 1 -o out', script);
  await until('the first item has completed', async () => (await show(id)).done === 1);
  const { code, stderr } = await muster(`fetch ${id}`);
  assert.match(stderr, /1 fetched, 0 failed, 0 missing, 2 unfinished; .* fetch g\d+ --follow\n$/);
  assert.equal(code, 1);
  await succeed(`tasks cancel ${id}`);
});

test('a job array pauses at the quota, also after a restart, and continues when it is fetched', async () => {
  const user = { MUSTER_API_KEY: await succeed('keys create --name user --role submitter -q') };
  const script = 'head -c 1M /dev/urandom > out';
  const id = await succeed('run -d --array 1-12 --cpus 0.1 --max-running 2 -o out', script, user);
  const isPaused = async () => {
    const { is_paused: paused, state, reason } = await show(id);
    return paused && state === 'queued' && reason;
  };
  const reason = await until('the job array pauses', isPaused);
  assert.match(reason ?? '', /storage quota; .* muster fetch g\d+ --follow$/);
  await succeed('system down');
  await start();
  await until('the job array pauses again', isPaused);
  await until('the alert fires', async () => (await succeed('alerts list')).includes(id));
  const { done, failed } = await show(id);
  assert.deepEqual([done <= 8, failed], [true, 0]);
  const { code, stderr } = await muster(`fetch ${id} --follow`, '', user);
  assert.match(stderr, /12 fetched, 0 failed, 0 missing, 0 unfinished\n$/);
  assert.equal(code, 0);
});

test('a long stdout outlives the log on its node, and needs no consent once it has been read', async () => {
  const id = await succeed('run -d --array 1-3', 'yes $MUSTER_INDEX | head -c 20000');
  await succeed(`tasks wait ${id}`);
  const { id: taskId } = JSON.parse(await succeed(`tasks show ${id}.2 --format json`));
  await deleteLog(taskId);
  assert.equal((await muster(`logs ${id}.2 --lines 9000`)).stdout, '2\n'.repeat(9000));
  assert.match((await muster(`rm ${id} --yes`)).stderr, /exists nowhere else.*standard output/s);
  assert.equal((await muster(`logs ${id}`)).stdout.length, 60_000);
  await succeed(`rm ${id} --yes`);
});

test('each way to read the stdout of a task confirms it', async () => {
  const script = 'seq 100000';
  for (const flags of ['', ' --follow']) {
    const id = await succeed('run -d', script);
    await succeed(`tasks wait ${id}`);
    assert.equal((await muster(`tasks remove ${id}`)).code, 1);
    assert.equal((await succeed(`logs ${id}${flags}`)).split('\n').length, 100_000);
    await succeed(`tasks remove ${id}`);
  }
  for (const flags of ['', ' --retries 1']) {
    await succeed(`run --no-stdin --name piped${flags}`, script);
    await succeed('tasks remove piped');
  }
});

test('the stdout of the other items is printed if one is gone, and a retry recreates it', async () => {
  const id = await succeed('run -d --array 4-6', 'yes $MUSTER_INDEX | head -c 20000');
  await succeed(`tasks wait ${id}`);
  await deleteLog(JSON.parse(await succeed(`tasks show ${id}.5 --format json`)).id);
  await lose('5\n'.repeat(10_000).trim());
  for (const line of [`logs ${id}`, `logs ${id} --follow`]) {
    const { code, stdout, stderr } = await muster(line);
    assert.deepEqual([code, stdout.length, stdout.includes('5')], [1, 40_000, false]);
    assert.match(stderr, new RegExp(`the stdout of 1 item is missing.*${id}\\.5\\b`, 's'));
  }
  const last = await muster(`logs ${id}.5 --lines 9000`);
  assert.match(last.stderr, /lines are missing: the start of this output is no longer stored/);
  assert.equal(last.stdout, '5\n'.repeat(4096));
  await succeed(`tasks retry ${id}`);
  assert.equal((await muster(`logs ${id} --follow`)).stdout.length, 60_000);
});

test('a result is reused only while its long stdout is stored', async () => {
  const run = () => muster('run --no-stdin --reuse --name long', 'yes | head -c 20000');
  const latest = async () => JSON.parse(await succeed('tasks show long --format json'));
  await run();
  const { id } = await latest();
  await deleteLog(id);
  assert.equal((await run()).stdout.length, 20_000);
  assert.equal((await latest()).reused_from, id);
  await lose('y\n'.repeat(10_000).trim());
  assert.equal((await run()).stdout.length, 20_000);
  assert.equal((await latest()).reused_from, undefined);
});

test('at the quota, stdout stays on its node, and an output waits and names the holder', async () => {
  const user = { MUSTER_API_KEY: await succeed('keys create --name hoarder --role submitter -q') };
  const write = (size: string) => `head -c ${size} /dev/urandom`;
  const hoard = await succeed('run -d', `${write('6M')} > out`, user);
  await succeed(`tasks wait ${hoard}`);

  const piped = await succeed('run -d', write('4M'), user);
  await succeed(`tasks wait ${piped}`);
  assert.match(await succeed('status'), new RegExp(`1 task only on .* show ${piped}`));
  assert.equal((await muster(`logs ${piped}`, '', user)).stdoutBytes.length, 4 << 20);
  assert.doesNotMatch(await succeed('status'), /only on/);

  const waiting = await succeed('run -d', `${write('4M')} > out`, user);
  const reason = await until('the task names the holder', async () => {
    const task = JSON.parse(await succeed(`tasks show ${waiting} --format json`));
    return String(task.reason).includes(hoard) ? String(task.reason) : undefined;
  });
  assert.match(reason, new RegExp(`^waiting for space .* muster fetch ${hoard} --follow$`));
  await succeed(/muster (rm [^,]+)/.exec(reason)?.[1] ?? '', '', user);
  await succeed(`tasks wait ${waiting}`);
});

test('the files of a failed item arrive, what they replace is kept, and fetch names the item', async () => {
  await writeFile(join(directory, 'bad.txt'), 'good\n');
  const script = 'echo partial >{}.txt; test {} = fine';
  const args = ['map', '-o', '{}.txt', script, ':::', 'fine', 'bad'];
  const mapped = await runCli(args, { home, cwd: directory });
  const [, id = ''] = /retry (g\d+)/.exec(mapped.stderr) ?? assert.fail(mapped.stderr);
  for (const { stderr } of [mapped, await muster(`fetch ${id}`)]) {
    assert.match(stderr, /item bad \(task \w+\) failed/);
    assert.match(stderr, /the files of 1 task that did not complete may be incomplete$/m);
  }
  const paths = ['fine.txt', 'bad.txt', `.muster/replaced/${id}/bad.txt`];
  const texts = paths.map((path) => readFile(join(directory, path), 'utf8'));
  assert.deepEqual(await Promise.all(texts), ['partial\n', 'partial\n', 'good\n']);
});
