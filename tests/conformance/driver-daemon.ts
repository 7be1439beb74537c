/**
 * A daemon for the tests to kill: starts the driver on the folder given as first argument, then obeys
 * one JSON line after the other on stdin and tells what happens on stdout.
 *
 *   {"launch": Launch} → {"launched": taskId}       {"lease": taskId, "ms": number} → {"leased": taskId}
 *   {"stdin": taskId, "text": string} → {"fed": taskId}: the stream stays open
 *   events: {"ready": …}, {"started": taskId}, {"exited": taskId}
 */
import { createInterface } from 'node:readline';
import type { Launch } from '../../src/drivers/ports.ts';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';

const tell = (event: unknown) => process.stdout.write(`${JSON.stringify(event)}\n`);
const silent = () => undefined;
const driver = new ExecDriver({
  attemptsDirectory: process.argv[2] ?? '',
  clock: createSystemClock(),
  log: { debug: silent, info: silent, warn: silent, error: silent },
});
const capabilities = await driver.start({
  started: ({ taskId }) => tell({ started: taskId }),
  exited: ({ taskId }, exit) => tell({ exited: taskId, exit }),
});
tell({ ready: capabilities.isolationLevels });

type Order = { launch: Launch } | { lease: string; ms: number } | { stdin: string; text: string };

for await (const line of createInterface({ input: process.stdin })) {
  // Written by the tests beside this file.
  const order = JSON.parse(line) as Order;
  if ('launch' in order) {
    await driver.launch(order.launch);
    tell({ launched: order.launch.key.taskId });
  } else if ('lease' in order) {
    await driver.renewLease({ taskId: order.lease, attempt: 1 }, order.ms);
    tell({ leased: order.lease });
  } else {
    const stream = await driver.stdin({ taskId: order.stdin, attempt: 1 });
    stream.write(order.text, () => tell({ fed: order.stdin }));
  }
}
