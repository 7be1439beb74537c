/**
 * A minimal daemon for restart tests to kill. It starts the exec driver on the directory given as
 * its first argument, reads commands as JSON lines from stdin, and writes events to stdout.
 *
 * - `{"launch": Launch}` → `{"launched": taskId}`
 * - `{"lease": taskId, "ms": number}` → `{"leased": taskId}`
 * - `{"stdin": taskId, "text": string}` → `{"fed": taskId}`; the stream stays open
 * - Other events: `{"ready": isolationLevels}`, `{"started": taskId}`, `{"exited": taskId}`
 */
import { createInterface } from 'node:readline';
import { ExecDriver } from '../../src/execution/exec-driver/exec-driver.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';

const emit = (event: unknown) => process.stdout.write(`${JSON.stringify(event)}\n`);
const silent = () => undefined;
const driver = new ExecDriver({
  attemptsDirectory: process.argv[2] ?? '',
  clock: createSystemClock(),
  log: { debug: silent, info: silent, warn: silent, error: silent },
});
const capabilities = await driver.start({
  started: ({ taskId }) => emit({ started: taskId }),
  exited: ({ taskId }, exit) => emit({ exited: taskId, exit }),
});
emit({ ready: capabilities.isolationLevels });

type Command = { launch: Launch } | { lease: string; ms: number } | { stdin: string; text: string };

for await (const line of createInterface({ input: process.stdin })) {
  // The only writer is `DaemonProcess`, which sends these commands.
  const command = JSON.parse(line) as Command;
  if ('launch' in command) {
    await driver.launch(command.launch);
    emit({ launched: command.launch.key.taskId });
  } else if ('lease' in command) {
    await driver.renewLease({ taskId: command.lease, attempt: 1 }, command.ms);
    emit({ leased: command.lease });
  } else {
    const stream = await driver.stdin({ taskId: command.stdin, attempt: 1 });
    stream.write(command.text, () => emit({ fed: command.stdin }));
  }
}
