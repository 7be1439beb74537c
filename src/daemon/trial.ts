/** Ends the node of `npm start`, which leaves nothing running when its terminal interrupts it. */
import { writeSync } from 'node:fs';
import type { Clock } from '../lib/ports/clock.ts';
import { withReminders } from '../lib/reminders.ts';
import type { RunningNode } from './running-node.ts';

/** One Ctrl-C can arrive twice within this time: from the terminal, and from npm. */
const duplicateMs = 1000;

/**
 * Handles SIGINT, SIGTERM and SIGHUP. The first signal stops the workloads with their grace periods, and then
 * the servers and the daemon. The second kills the workloads, and the third exits at once.
 * @param starting A signal waits for it, because a starting node already restarts its services.
 */
export function endTrialOnSignals(starting: Promise<RunningNode>, clock: Clock): void {
  let count = 0;
  let lastMs = -Infinity;
  async function shutDown(stopTasks: boolean): Promise<void> {
    const node = await starting;
    await node.shutdown({ stopTasks, killTasks: true });
    await node.stopped;
  }
  async function onSignal(): Promise<void> {
    if (clock.now() - lastMs < duplicateMs) return;
    lastMs = clock.now();
    count += 1;
    if (count > 2) process.exit(130);
    if (count === 2) return await shutDown(false);
    print('\nStopping the node with its tasks and services. Press Ctrl-C again to kill them.');
    await withReminders(shutDown(true), 'still stopping', print);
    print(
      'The node, its workloads, its gateway and its memory server have stopped.\n' +
        'Data on disk is kept, and the next start brings the services back.',
    );
  }
  // The caller reports a failed start.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => void onSignal().catch(() => {}));
}

function print(line: string): void {
  try {
    writeSync(2, `${line}\n`);
  } catch {
    // The terminal has closed.
  }
}
