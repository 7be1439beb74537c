import assert from 'node:assert/strict';
import test from 'node:test';
import type { RunnerReport } from './runner.ts';
import { type AttemptFindings, exitReport } from './settle-attempt.ts';

const record = {
  isolationLevel: 1,
  stdin: false,
  leased: false,
  outputBytes: 10,
  memoryBytes: 64 << 20,
  pids: 7,
  fileSizeBytes: 100,
  grouped: true,
};

/** Exit code, signal and reason of an attempt that ended so. */
function told(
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
    isUnwritten: false,
    oomKills: 0,
    forksRefused: 0,
    startedAt: 1,
    endedAt: 2,
    usage: {},
    ...end,
  });
  return [exit.exitCode, exit.signal, exit.reason];
}

test('a status above 128 is a signal if there is one of that number', () => {
  assert.deepEqual(told(0), [0, undefined, undefined]);
  assert.deepEqual(told(128), [128, undefined, undefined]);
  assert.deepEqual(told(137), [null, 'SIGKILL', undefined]);
  assert.deepEqual(told(143), [null, 'SIGTERM', undefined]);
  assert.deepEqual(told(255), [255, undefined, undefined]);
});

test('a limit that ended the attempt is the reason', () => {
  const oom = 'OOM killed: the attempt used more than its 64 MiB of memory';
  assert.deepEqual(told(137, { oomKills: 1 }), [null, 'SIGKILL', oom]);
  assert.deepEqual(told(1, { oomKills: 1 }), [1, undefined, oom]);
  assert.deepEqual(told(2, { forksRefused: 3 }), [2, undefined, 'process limit of 7 reached']);
  const size = 'file size limit of 100 bytes exceeded';
  assert.deepEqual(told(153), [null, 'SIGXFSZ', size]);
});

test('a limit that was met on the way to success is none', () => {
  assert.deepEqual(told(0, { forksRefused: 1 }), [0, undefined, undefined]);
});

test('what was killed for memory is said, also when the rest went on', () => {
  const why = 'the attempt used more than its 64 MiB of memory';
  const one = `OOM killed one of its processes: ${why}`;
  assert.deepEqual(told(0, { oomKills: 1 }), [0, undefined, one]);
  const { memoryBytes: _, ...unlimited } = record;
  const three = 'OOM killed 3 of its processes: the machine had no memory left';
  assert.deepEqual(told(0, { oomKills: 3, record: unlimited }), [0, undefined, three]);
});

test('what the driver ended has failed, even if it exited with 0', () => {
  const endedBecause = 'output limit of 10 bytes exceeded';
  assert.deepEqual(told(0, { endedBecause }), [null, undefined, endedBecause]);
});

test('the end of a lease and a command that never ran are told as such', () => {
  assert.deepEqual(told(137, {}, { leaseEnded: true }), [null, undefined, 'its lease ended']);
  const reason = 'the command could not be started: not found';
  const failed = told(127, { complaint: 'not found' }, { failed: true });
  assert.deepEqual(failed, [127, undefined, reason]);
});

test('a sandbox that finds no command says what a shell would, and nothing of its own troubles', () => {
  const status = (complaint: string) => told(1, { complaint }, { failed: true })[0];
  assert.equal(status('bwrap: execvp nosuch: No such file or directory'), 127);
  assert.equal(status('bwrap: execvp /etc/passwd: Permission denied'), 126);
  assert.equal(status("bwrap: Can't mount proc on /newroot/proc: Operation not permitted"), null);
});

test('an interrupted attempt has neither status nor signal, whatever was reported', () => {
  const interruptedBecause = 'its supervisor was killed';
  assert.deepEqual(told(0, { interruptedBecause }), [null, undefined, interruptedBecause]);
});

test('what keeps a command from being started is said in plain words', () => {
  const cases = [
    ["bwrap: Can't chdir to /x: No such file or directory", /folder \/x is not there: /],
    ["bwrap: Can't chdir to /etc/passwd: Not a directory", /folder \/etc\/passwd is a file/],
    ["bwrap: Can't chdir to /root: Permission denied", /folder \/root may not be entered/],
    ['bwrap: execvp /tmp: Permission denied', /\/tmp may not be executed/],
    ['runc: exec: "x": executable file not found in $PATH: unknown', /image has no program x$/],
    ['runc: exec: "/x": stat /x: no such file or directory', /image has no program \/x$/],
    ['runc: exec: "/etc": permission denied: unknown', /\/etc may not be executed/],
    [
      'runc: chdir to cwd ("/x") set in config.json failed: not a directory: unknown',
      /\/x is a file/,
    ],
  ] as const;
  for (const [complaint, expected] of cases) {
    const [, , reason] = told(1, { complaint }, { failed: true });
    assert.match(String(reason), expected);
    assert.doesNotMatch(String(reason), /bwrap|runc/);
  }
});
