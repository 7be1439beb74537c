/** Tests for exit reports. */
import assert from 'node:assert/strict';
import test from 'node:test';
import type { RunnerReport } from './runner/journal.ts';
import { type AttemptFindings, exitReport } from './settle-attempt.ts';

const record = {
  isolationLevel: 'limits' as const,
  stdin: false,
  leased: false,
  outputBytes: 10,
  memoryBytes: 64 << 20,
  pids: 7,
  fileSizeBytes: 100,
};

/** Returns the exit code, signal and reason that are reported for these findings. */
function exitOf(
  status: number,
  end: Partial<AttemptFindings> = {},
  report: Partial<RunnerReport> = {},
) {
  const exit = exitReport({
    record,
    report: {
      status,
      failed: false,
      leaseEnded: false,
      terminated: false,
      childrenCpuMs: 0,
      ...report,
    },
    isOutputLost: false,
    oomKills: 0,
    forksRefused: 0,
    startedAt: 1,
    endedAt: 2,
    usage: {},
    ...end,
  });
  return [exit.exitCode, exit.signal, exit.reason];
}

test('a status above 128 is reported as a signal if that signal exists', () => {
  assert.deepEqual(exitOf(0), [0, undefined, undefined]);
  assert.deepEqual(exitOf(128), [128, undefined, undefined]);
  assert.deepEqual(exitOf(137), [null, 'SIGKILL', undefined]);
  assert.deepEqual(exitOf(143), [null, 'SIGTERM', undefined]);
  assert.deepEqual(exitOf(255), [255, undefined, undefined]);
});

test('a limit that ended the attempt is reported as the reason', () => {
  const oom = 'OOM killed: the attempt used more than its 64 MiB of memory';
  assert.deepEqual(exitOf(137, { oomKills: 1 }), [null, 'SIGKILL', oom]);
  assert.deepEqual(exitOf(1, { oomKills: 1 }), [1, undefined, oom]);
  assert.deepEqual(exitOf(2, { forksRefused: 3 }), [2, undefined, 'process limit of 7 reached']);
  const size = 'file size limit of 100 bytes exceeded';
  assert.deepEqual(exitOf(153), [null, 'SIGXFSZ', size]);
});

test('reaching the process limit is not reported if the attempt succeeds', () => {
  assert.deepEqual(exitOf(0, { forksRefused: 1 }), [0, undefined, undefined]);
});

test('OOM kills are reported even if the command succeeds', () => {
  const why = 'the attempt used more than its 64 MiB of memory';
  const one = `OOM killed one of its processes: ${why}`;
  assert.deepEqual(exitOf(0, { oomKills: 1 }), [0, undefined, one]);
  const { memoryBytes: _, ...unlimited } = record;
  const three = 'OOM killed 3 of its processes: the machine had no memory left';
  assert.deepEqual(exitOf(0, { oomKills: 3, record: unlimited }), [0, undefined, three]);
});

test('an attempt that the driver killed has failed, even if it exited with 0', () => {
  const killReason = 'output limit of 10 bytes exceeded';
  assert.deepEqual(exitOf(0, { killReason }), [null, undefined, killReason]);
});

test('an expired lease and a failed start are reported as reasons', () => {
  assert.deepEqual(exitOf(137, {}, { leaseEnded: true }), [
    null,
    undefined,
    'the lease of the attempt expired',
  ]);
  const reason = 'the command could not be started: not found';
  const failed = exitOf(127, { startError: 'not found' }, { failed: true });
  assert.deepEqual(failed, [127, undefined, reason]);
});

test('bwrap exec failures map to shell statuses, and setup failures to null', () => {
  const status = (startError: string) => exitOf(1, { startError }, { failed: true })[0];
  assert.equal(status('bwrap: execvp nosuch: No such file or directory'), 127);
  assert.equal(status('bwrap: execvp /etc/passwd: Permission denied'), 126);
  assert.equal(status("bwrap: Can't mount proc on /newroot/proc: Operation not permitted"), null);
});

test('an interrupted attempt has neither status nor signal, whatever was reported', () => {
  const interruptReason = 'the runner process was killed';
  assert.deepEqual(exitOf(0, { interruptReason }), [null, undefined, interruptReason]);
});

test('start errors from bwrap and runc are reworded for the user', () => {
  const cases = [
    ["bwrap: Can't chdir to /x: No such file or directory", /directory \/x does not exist: /],
    ["bwrap: Can't chdir to /etc/passwd: Not a directory", /directory \/etc\/passwd is not a dir/],
    ["bwrap: Can't chdir to /root: Permission denied", /directory \/root is not accessible/],
    ['bwrap: execvp /tmp: Permission denied', /\/tmp is not executable/],
    ['runc: exec: "x": executable file not found in $PATH: unknown', /image has no program x$/],
    ['runc: exec: "/x": stat /x: no such file or directory', /image has no program \/x$/],
    ['runc: exec: "/etc": permission denied: unknown', /\/etc is not executable/],
    [
      'runc: chdir to cwd ("/x") set in config.json failed: not a directory: unknown',
      /\/x is not a directory/,
    ],
  ] as const;
  for (const [startError, expected] of cases) {
    const [, , reason] = exitOf(1, { startError }, { failed: true });
    assert.match(String(reason), expected);
    assert.doesNotMatch(String(reason), /bwrap|runc/);
  }
});
