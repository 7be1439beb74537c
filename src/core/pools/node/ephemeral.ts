/** Node module that ends an ephemeral worker when it is idle, out of wall time or without a controller. */
import { formatDuration, parseDuration } from '../../../lib/duration.ts';
import { uncaughtErrorLogEntry } from '../../../lib/errors.ts';
import { isEphemeral, textOf } from '../../../platform/config/model/config.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { Worker } from '../../worker/node/worker.ts';
import { poolLimits } from '../limits.ts';
import { wallTimeMarginMs } from '../model/allocation.ts';
import { endingMessage } from '../model/ending.ts';

const checkMs = 500;
const handBackCheckMs = 25;

interface EphemeralDeps {
  readonly link: Pick<LinkClient, 'announceShutdown'>;
  readonly worker: Pick<Worker, 'attempts' | 'activeCount' | 'lastActivityAt' | 'handBack'>;
  /** Leaves the cluster, kills the remaining attempts and stops the daemon. */
  leave(this: void): Promise<unknown>;
}

export function ephemeralModule(
  { config, clock, log }: Pick<NodeContext, 'config' | 'clock' | 'log'>,
  { link, worker, leave }: EphemeralDeps,
) {
  const wallTimeMs = parseDuration(config['ephemeral.wall_time'].text ?? '0') || Infinity;
  const idleMs = parseDuration(textOf(config, 'ephemeral.idle_timeout')) || Infinity;
  const disconnectMs = parseDuration(textOf(config, 'ephemeral.disconnect_timeout'));
  const marginMs = wallTimeMarginMs(wallTimeMs);
  const endsAtMs = clock.now() + wallTimeMs - marginMs;
  let busyAtMs = clock.now();
  let lastActivityAt = worker.lastActivityAt;
  /** Null while the control link is up. */
  let disconnectedAtMs: number | null = clock.now();
  let isEnding = false;
  let cancelTimer = () => {};

  function check(): void {
    const nowMs = clock.now();
    const isBusy = worker.attempts().length > 0 || worker.lastActivityAt !== lastActivityAt;
    if (isBusy || disconnectedAtMs !== null) busyAtMs = nowMs;
    lastActivityAt = worker.lastActivityAt;
    cancelTimer = clock.after(checkMs, check);
    if (nowMs >= endsAtMs) end('the worker has reached its wall time', marginMs * 0.8);
    else if (disconnectedAtMs !== null && nowMs - disconnectedAtMs >= disconnectMs)
      end(`the worker had no controller for ${formatDuration(disconnectMs)}`);
    else if (nowMs - busyAtMs >= idleMs) end(`the worker was idle for ${formatDuration(idleMs)}`);
  }

  /** Hands back the running tasks, and then leaves the cluster. Idempotent. */
  function end(reason: string, withinMs: number = poolLimits.handBackMsMax): void {
    if (isEnding) return;
    isEnding = true;
    cancelTimer();
    log.info(endingMessage, { reason, isConnected: disconnectedAtMs === null });
    // The announcement comes first, so that the controller does not place the tasks here again.
    link.announceShutdown();
    worker.handBack(reason);
    leaveWhenEmpty(clock.now() + withinMs);
  }

  function leaveWhenEmpty(deadlineMs: number): void {
    // An attempt is listed until the controller has acknowledged its result.
    const left = disconnectedAtMs === null ? worker.attempts().length : worker.activeCount;
    if (left > 0 && clock.now() < deadlineMs)
      cancelTimer = clock.after(handBackCheckMs, () => leaveWhenEmpty(deadlineMs));
    else leave().catch((error: unknown) => log.error(...uncaughtErrorLogEntry(error)));
  }

  /** The fields that the worker adds to its `register` message. */
  function registration(): { readonly remaining_ms?: number } {
    if (!isEphemeral(config) || !Number.isFinite(endsAtMs)) return {};
    return { remaining_ms: Math.max(0, Math.floor(endsAtMs - clock.now())) };
  }

  const module: NodeModule = {
    start() {
      if (isEphemeral(config)) cancelTimer = clock.after(checkMs, check);
    },
    stop: () => cancelTimer(),
    onConnected() {
      disconnectedAtMs = null;
      if (isEnding) link.announceShutdown();
    },
    onDisconnected() {
      disconnectedAtMs ??= clock.now();
    },
  };
  return { ...module, end, registration };
}
