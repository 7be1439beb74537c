/** Node module that suspends an idle machine, and wakes its neighbours for the controller. */

import { toMusterError } from '../../lib/errors.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { Presence } from '../nodes/inventory/ports.ts';
import type { Lending } from '../nodes/lending/node.ts';
import type { Worker } from '../worker/node/worker.ts';
import type { SleepAdapters } from './ports.ts';

export interface SleepModuleAdapters {
  readonly presence: Presence;
  readonly sleep: SleepAdapters;
}

/**
 * `systemctl suspend` returns before the machine sleeps, so the node stays disconnected for at least this
 * long. The clock counts the time asleep, so this does not delay a machine that has been woken.
 */
const suspendMsMin = 15_000;

interface SleepModuleDeps {
  readonly link: LinkClient;
  readonly lending: Lending;
  readonly worker: Worker;
  /** Whether the node holds a memory region or serves a share. */
  servesData(): boolean;
}

export function sleepModule(
  { clock, log }: NodeContext,
  { presence, sleep: machine }: SleepModuleAdapters,
  { link, lending, worker, servesData }: SleepModuleDeps,
): NodeModule {
  let usedAtMs = clock.now();
  let lastActivityAt = worker.lastActivityAt;
  let lastRefusal: string | null = null;
  let isChecking = false;
  let isStopped = false;
  const isInUse = () => worker.activeCount > 0 || servesData();

  async function check(): Promise<void> {
    const { sleep_after_ms: sleepAfterMs = null } = lending.state.rules;
    // Compare `lastActivityAt` too, because a short task can start and end between two checks.
    if (sleepAfterMs === null || isInUse() || worker.lastActivityAt !== lastActivityAt)
      usedAtMs = clock.now();
    lastActivityAt = worker.lastActivityAt;
    if (sleepAfterMs === null) return;
    // Activity is detected by comparing samples, so take one at every check. A server has no input devices.
    const userIdleMs = (await presence.idleMs()) ?? Infinity;
    if (Math.min(clock.now() - usedAtMs, userIdleMs) < sleepAfterMs) return;
    const { generation } = link;
    const response = await link
      .request('sleep_request', { interfaces: [...machine.wakeInterfaces()] })
      .catch(() => null);
    if (response?.refusal) {
      if (response.refusal !== lastRefusal)
        log.info('the controller rejected the request to sleep', { reason: response.refusal });
      lastRefusal = response.refusal;
      return;
    }
    // Suspend only if the link is unchanged. A new registration cancels the permission to sleep, and
    // the controller would then never wake the machine.
    await disconnect(response !== null && link.generation === generation);
  }

  /** Also needed after a request without a response, because the controller may have granted it. */
  async function disconnect(isGranted: boolean): Promise<void> {
    if (isStopped) return;
    lastRefusal = null;
    link.stop();
    try {
      if (isGranted && !isInUse()) await suspend();
    } finally {
      usedAtMs = clock.now();
      reconnect();
    }
  }

  function reconnect(): void {
    if (!isStopped) link.start();
  }

  async function suspend(): Promise<void> {
    log.info('suspending the machine');
    const untilMs = clock.now() + suspendMsMin;
    await machine.suspend();
    // Poll with short timers, because a timer may not advance while the machine is suspended.
    const isOver = () => isStopped || clock.now() >= untilMs;
    while (!isOver()) await new Promise<void>((resolve) => clock.after(500, resolve));
    log.info('the machine has resumed');
  }

  const warn = (message: string) => (error: unknown) => {
    const { message: problem, details, suggestion } = toMusterError(error);
    log.warn(message, { problem, details, suggestion });
  };

  return {
    onHeartbeat() {
      if (isChecking || isStopped) return;
      isChecking = true;
      void check()
        .catch(warn('failed to suspend the machine'))
        .finally(() => {
          isChecking = false;
        });
    },
    stop() {
      isStopped = true;
    },
    linkHandlers: {
      wake_neighbour: (neighbour) =>
        void machine.wake(neighbour).catch(warn('failed to send a Wake-on-LAN packet')),
    },
  };
}
