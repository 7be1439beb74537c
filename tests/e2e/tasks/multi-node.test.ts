/** End-to-end tests of multi-node jobs on two sandboxed nodes in separate network namespaces. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { missingPackages } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import { showOwnInterfaces, sortedLines } from '../support/multi-node.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const mpiSum = `
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
int main(int argc, char **argv) {
  int rank, sum;
  MPI_Init(&argc, &argv);
  MPI_Comm_rank(MPI_COMM_WORLD, &rank);
  int own = rank + 1;
  MPI_Allreduce(&own, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
  printf("process %d of rank %s: %d\\n", rank, getenv("MUSTER_RANK"), sum);
  // MPICH 4.0 can deadlock if one process finalises while another is still in an MPI call
  // (pmodels/mpich#6596). A barrier would be such a call.
  sleep(2);
  MPI_Finalize();
  return argc > 1 && rank == 1 ? atoi(argv[1]) : 0;
}`;

const tcpSum = `
import os, socket, time
rank, master = int(os.environ["MUSTER_RANK"]), (os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))
if rank == 0:
    peer, (address, _) = socket.create_server(master).accept()
    assert os.environ["MUSTER_HOSTS"] == f"{master[0]},{address}"
else:
    while (peer := socket.socket()).connect_ex(master): time.sleep(0.05)
peer.send(bytes([rank + 1]))
print(rank + 1 + peer.recv(1)[0], os.environ["MUSTER_WORLD_SIZE"], os.environ["GLOO_SOCKET_IFNAME"])`;

describe('multi-node jobs', () => {
  let bed: TestBed;
  let one: MusterNode;
  let two: MusterNode;
  let directory: string;

  useTestBed(async (testBed) => {
    bed = testBed;
    [one, two] = await bed.cluster(['one', 'two'], {}, showOwnInterfaces);
    directory = await bed.sharedDirectory('files');
  });

  const job = ['run', '--nodes', '2', '--isolation', 'sandbox', '--cpus', '0.5'];
  const shell = (script: string) => ['--', 'sh', '-c', script];
  const list = async (id: string) =>
    (await (await one.client()).all('GET /tasks', { array: id })).toReversed();

  test('the ranks reach each other without a given address, and their output is labelled', async () => {
    const output = await two.expect(...job, '--', 'python3', '-c', tcpSum);
    assert.deepEqual(sortedLines(output), ['[0] 3 2 eth0', '[1] 3 2 eth0']);
    assert.deepEqual(sortedLines(await one.expect('logs', 'g1')), sortedLines(output));
    assert.equal(await one.expect('logs', 'g1.1'), '3 2 eth0\n');
  });

  const skip = missingPackages(['mpich', 'libmpich-dev']).length > 0 && 'MPICH is not installed';
  test('MPICH computes the sum without SSH, with --sync and --setup', { skip }, async () => {
    await writeFile(join(directory, 'sum.c'), mpiSum);
    const mpi = [...job, '--mpi', '--sync', '--setup', 'mpicc.mpich -o sum sum.c'];
    const run = (...args: string[]) => one.muster([...mpi, ...args], { cwd: directory });
    const { exitCode, stdout, stderr } = await run('--processes-per-node', '2', './sum');
    assert.equal(exitCode, 0, stderr);
    assert.deepEqual(sortedLines(stdout), [
      '[0] process 0 of rank 0: 10',
      '[0] process 1 of rank 0: 10',
      '[1] process 2 of rank 1: 10',
      '[1] process 3 of rank 1: 10',
    ]);
    // Hydra reports its own failures with the statuses 1 to 7.
    const failed = await run('./sum', '42');
    assert.equal(failed.exitCode, 42);
    assert.match(failed.stderr, /^muster: the MPI program failed \(exit code 42\)/m);
  });

  test('no command starts while another node runs its setup command, and the terminal names that node', async () => {
    // The setup command of one node ends when the test opens a port on that node.
    const setup =
      '[ $(hostname) = one ] || until curl -s 127.0.0.1:7999 >/dev/null; do sleep 0.2; done; touch built';
    const running = one.start([...job, '--sync', '--setup', setup, '--', 'echo', 'started'], {
      cwd: directory,
    });
    await until('the terminal names the slow node', () =>
      /waiting: .* on two\n/.test(running.stderr),
    );
    assert.equal(running.stdout, '');
    const server = two.machine.start('python3', ['-m', 'http.server', '7999'], { cwd: directory });
    const { exitCode, stdout } = await running.ended.finally(() => server.signal('SIGKILL'));
    assert.deepEqual([exitCode, sortedLines(stdout)], [0, ['[0] started', '[1] started']]);
  });

  test('a failed rank stops the others and sets the exit status, and a retry runs all ranks', async () => {
    const script = '[ $MUSTER_RANK = 1 ] && exit 7; sleep 600';
    const { exitCode, stderr } = await one.muster([...job, ...shell(script)]);
    assert.equal(exitCode, 7);
    const [, id = ''] = /rank 1 failed on \w+ \(exit code 7\).*retry (g\d+)/.exec(stderr) ?? [];
    const alone = await one.muster(['tasks', 'retry', `${id}.1`]);
    assert.match(alone.stderr, /cannot be retried alone/);
    await one.expect('tasks', 'retry', id);
    assert.equal((await one.muster(['tasks', 'wait', '--exit-code', id])).exitCode, 7);
    const states = (await list(id)).map(({ index, state }) => `${index} ${state}`);
    assert.deepEqual(states, ['0 cancelled', '1 failed', '0 cancelled', '1 failed']);
  });

  test('--retries also repeats a rank that had succeeded, and only rank 0 must write outputs', async () => {
    const script = `echo try $MUSTER_ATTEMPT_NUMBER; [ $MUSTER_RANK = 0 ] && echo $MUSTER_ATTEMPT_NUMBER >model ||
      { sleep 1; [ $MUSTER_ATTEMPT_NUMBER = 2 ]; }`;
    const flags = ['--retries', '1', '--output', 'model', '--output-dir', directory];
    const lines = sortedLines(await one.expect(...job, ...flags, ...shell(script)));
    assert.deepEqual(
      lines.filter((line) => line.endsWith('2')),
      ['[0] try 2', '[1] try 2'],
    );
    assert.equal(await readFile(join(directory, 'model'), 'utf8'), '2\n');
  });

  test('every rank resumes from the checkpoint of rank 0 after a retry and in a new job', async () => {
    // The exchange over TCP keeps either rank from failing before the other has written.
    const script = `model=$(cat ckpt/model); echo "found $model"; echo "\${model}m" >ckpt/model
      python3 -c "$0" >/dev/null; exit 3`;
    const run = (...flags: string[]) =>
      one.muster([...job, '--checkpoint', 'ckpt', ...flags, ...shell(script), tcpSum]);
    const assertFound = (output: string, model: string) =>
      assert.deepEqual(
        sortedLines(output).filter((line) => line.endsWith(` ${model}`)),
        [`[0] found ${model}`, `[1] found ${model}`],
      );
    const { stdout, stderr } = await run('--retries', '1', '--retry-delay', '1ms');
    assertFound(stdout, 'm');
    assert.match(stderr, /rank 1: the checkpoint was not saved: only rank 0 can save/);
    const [, id = ''] = /tasks retry (g\d+)/.exec(stderr) ?? [];
    await one.expect('tasks', 'retry', id);
    assertFound(await one.expect('logs', '--follow', id), 'mmm');
    assertFound((await run('--resume', `${id}.0`)).stdout, 'mmmm');
  });

  test('a job waits until all its nodes are available, and cancelling one rank cancels it', async () => {
    assert.deepEqual(sortedLines(await one.expect('plan', '--nodes', '2', '-q')), ['one', 'two']);
    await one.expect('nodes', 'drain', 'two');
    const id = (await one.expect(...job, '--detach', 'sleep', '600')).trim();
    await until('the ranks exist', async () => (await list(id)).length === 2);
    const reason = /needs 2 nodes at once, and 1 can run it now; two is being drained/;
    assert.match(await one.expect('why', id), reason);
    assert.match(await one.expect('plan', '--nodes', '2'), reason);
    await one.expect('nodes', 'undrain', 'two');
    const areAll = async (state: string) => (await list(id)).every((task) => task.state === state);
    await until('both ranks run', () => areAll('running'));
    await one.expect('tasks', 'cancel', `${id}.1`);
    await until('both ranks are cancelled', () => areAll('cancelled'));
  });

  test('a job that cannot run is rejected with the next step', async () => {
    const errorOf = async (from: MusterNode, ...flags: string[]) =>
      (await from.muster(['run', ...flags, '--', 'true'])).stderr.replace(/\s+/g, ' ');
    assert.match(await errorOf(one, '--nodes', '3'), /too few nodes.*needs 3 nodes, and 2 of/);
    assert.match(await errorOf(one, '--nodes', '2', '--array', '1-2'), /--array cannot be used/);
    assert.match(await errorOf(one, '--mpi'), /add --nodes/);
    const single = (await one.client()).submitTask({ command: ['true'], nodes: 2 });
    await assert.rejects(single, /nodes is not valid/);
    const key = await one.expect('keys', 'create', '--name=ci', '--role=submitter', '-q');
    const env = { MUSTER_API_KEY: key.trim() };
    assert.match(
      (await two.muster(['run', '--nodes', '2', '--', 'true'], { env })).stderr,
      /host network requires permission.*muster users limit \w+ --host-network.*worker\.host_network = "everyone"/s,
    );
  });

  test('a colleague runs a job after one command by an admin', async () => {
    const client = await one.client();
    await client.request('POST /users', {
      name: 'ben',
      role: 'submitter',
      password: 'a long password',
    });
    const env = { MUSTER_API_KEY: (await client.request('POST /logins', { user: 'ben' })).key };
    await one.expect('users', 'limit', 'ben', '--host-network');
    const { exitCode, stderr } = await two.muster(['run', '--nodes', '2', '--', 'true'], { env });
    assert.equal(exitCode, 0, stderr);
  });

  test('the notice of a restart names the node that was lost', async () => {
    const running = one.start([
      ...job,
      ...shell('echo up; [ $MUSTER_ATTEMPT_NUMBER != 1 ] || sleep 600'),
    ]);
    await until('both ranks run', () => sortedLines(running.stdout).length === 2);
    await two.powerOff();
    await bed.powerOn(two);
    await two.up();
    const { exitCode, stderr } = await running.ended;
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /restarting all ranks of \w+ \(attempt 2\), after the loss of two\n/);
  });
});
