/** The launch step that runs the attempts of a bundle one at a time, and reports their ends together. */

import { MusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { LaunchStep } from './launch-steps.ts';
import { BundleQueue, givenBack } from './model/bundle-queue.ts';
import type { AttemptKey } from './ports.ts';

/** How long reports are held. It bounds the finished work that a power cut can make the cluster repeat. */
const holdMs = 100;

const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

/**
 * Must precede the steps that handle a launch, such as the check of the owner's caps, so that they see only
 * attempts that start. While attempts wait, the results of `launch` and the events are held. The worker then
 * wakes once for many attempts, and their results share a commit.
 */
export function bundleStep(clock: Clock): LaunchStep {
  const queue = new BundleQueue(clock);
  const launches: (() => void)[] = [];
  /** The latest event of each attempt. An exit implies the start. */
  const reports = new Map<string, () => void>();
  /** The attempts that this step has started, until they are signalled. */
  const unsignalled = new Set<string>();
  let cancelTimer: (() => void) | undefined;

  function flush(): void {
    cancelTimer?.();
    cancelTimer = undefined;
    for (const resolve of launches.splice(0)) resolve();
    const due = [...reports.keys()];
    // An event must follow the result of its launch.
    setImmediate(() => {
      for (const name of due) {
        const report = reports.get(name);
        reports.delete(name);
        report?.();
      }
    });
  }

  function flushLater(): void {
    cancelTimer ??= clock.after(holdMs, flush);
  }

  return {
    start: (next, events) =>
      next({
        ...events,
        started(key, startedAt, ageMs) {
          if (!queue.has(nameOf(key))) return events.started(key, startedAt, ageMs);
          const startedMs = clock.now() - ageMs;
          reports.set(nameOf(key), () => events.started(key, startedAt, clock.now() - startedMs));
          flushLater();
        },
        exited(key, exit) {
          const name = nameOf(key);
          if (!queue.has(name)) return events.exited(key, exit);
          const wasUnsignalled = unsignalled.delete(name) && exit.exitCode !== null;
          reports.set(name, () => events.exited(key, { ...exit, wasUnsignalled }));
          if (queue.isFollowed(name)) flushLater();
          else flush();
          queue.leave(name);
        },
      }),
    stop(next) {
      queue.clear();
      // The next daemon adopts these attempts.
      reports.clear();
      unsignalled.clear();
      flush();
      return next();
    },
    async launch(next, launch) {
      const { key, bundle, bundleWaitMs, leaseMs } = launch;
      const name = nameOf(key);
      if (queue.has(name)) throw alreadyExists(name);
      if (bundle === undefined) return await next(launch);
      const sinceMs = clock.now();
      await new Promise<void>((start, reject) => {
        queue.enter(bundle, name, { start, giveBack: () => reject(givenBack()) }, bundleWaitMs);
      });
      unsignalled.add(name);
      try {
        await next(
          leaseMs === undefined
            ? launch
            : { ...launch, leaseMs: leaseMs - (clock.now() - sinceMs) },
        );
      } catch (error) {
        // The cause, such as a full disk, would probably affect the others too.
        queue.giveBackAll(bundle);
        unsignalled.delete(name);
        queue.leave(name);
        throw error;
      }
      flushLater();
      await new Promise<void>((resolve) => launches.push(resolve));
    },
    async adopt(next, key, directory, bundle) {
      if (queue.has(nameOf(key))) throw alreadyExists(nameOf(key));
      const state = await next(key, directory);
      if (bundle !== undefined && state === 'running') queue.adopt(bundle, nameOf(key));
      return state;
    },
    giveBack(next, key) {
      queue.giveBack(nameOf(key));
      return next(key);
    },
    signal(next, key, signal) {
      queue.giveBack(nameOf(key));
      unsignalled.delete(nameOf(key));
      return next(key, signal);
    },
  };
}

function alreadyExists(details: string): MusterError {
  return new MusterError('CONFLICT', 'this attempt already exists on this node', { details });
}
