/** The privileged process's handlers for the `driver.*` operations. */

import { join } from 'node:path';
import { Readable } from 'node:stream';
import { Digest } from '../../drivers/images/model/documents.ts';
import { runtimeFor } from '../../drivers/model/runtimes.ts';
import type { AttemptKey, DriverEvents, ImageSource } from '../../drivers/ports.ts';
import { attemptName } from '../../drivers/process/attempt.ts';
import { withResolvedRepository } from '../../drivers/volumes/model/jobs.ts';
import { MusterError } from '../../lib/errors.ts';
import { Count, Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { readApprovedRules } from '../approved-rules.ts';
import type { AttemptStart } from '../protocol.ts';
import { assertLaunchAllowed, assertOwnDirectory, assertPrivilegesAllowed } from './owner-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/**
 * Validates the daemon's description of an image from another node, because the digest becomes a
 * file name.
 */
const SentImageFields = Type.Object({
  digest: Digest,
  node: Type.String({ maxLength: 256 }),
  sizeBytes: Count,
});

function withBody<Output extends { readonly body: unknown }>(output: Output): Output {
  if (output.body instanceof Readable) return output;
  throw invalidImage();
}

function invalidImage(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the daemon sent an invalid description of an image');
}

/** Sends the driver's events to the daemon. A start and an exit that directly follows are one message. */
function relayEvents({
  attemptsDirectory,
  workloads,
  admission,
  notify,
}: SessionContext): DriverEvents {
  const starts = new Map<string, AttemptStart>();
  const takeStart = (key: AttemptKey) => {
    const start = starts.get(attemptName(key));
    starts.delete(attemptName(key));
    return start;
  };
  return {
    started(key, startedAt, ageMs) {
      starts.set(attemptName(key), { startedAt, ageMs });
      setImmediate(() => {
        const start = takeStart(key);
        if (start) notify('driver.started', { key, ...start });
      });
    },
    exited(key, exit) {
      const start = takeStart(key);
      void admission.release(key);
      void workloads.directories
        .summarize(join(attemptsDirectory, 'active', attemptName(key)))
        .catch(() => undefined)
        .then((summary) => notify('driver.exited', { key, exit, start, summary }));
    },
    changed: (capabilities) => notify('driver.changed', capabilities),
  };
}

export function driverHandlers(context: SessionContext): HandlerGroup<'driver'> {
  const { home, config, attemptsDirectory, clock, workloads, admission, daemon, notify } = context;
  const { driver, sharedDirectories } = workloads;
  return {
    'driver.start': () => driver.start(relayEvents(context)),
    'driver.stop': () => driver.stop(),
    async 'driver.launch'(launch) {
      assertOwnDirectory(attemptsDirectory, launch);
      assertLaunchAllowed(config, launch);
      const rules = await readApprovedRules(home, config);
      assertPrivilegesAllowed(rules, launch);
      const { isEngine = false } = runtimeFor(launch.isolationLevel);
      const mounts: Record<string, string> = {};
      const mountOptions = { ...launch.mountOptions };
      for (const [target, source] of Object.entries(launch.mounts ?? {})) {
        const { writable = false, create = false } = mountOptions[target] ?? {};
        const request = { source, writable, create };
        const { path, ...share } = await sharedDirectories.find(request, rules, isEngine);
        mounts[target] = path;
        mountOptions[target] = { writable, create, ...share };
      }
      const admitted = await admission.admit(launch, rules, clock.wallNow());
      try {
        await driver.launch({ ...admitted, ...(launch.mounts && { mounts, mountOptions }) });
      } catch (error) {
        await admission.release(launch.key);
        throw error;
      }
    },
    async 'driver.adopt'(attempt) {
      assertOwnDirectory(attemptsDirectory, attempt);
      const state = await driver.adopt(attempt.key, attempt.directory);
      if (state === 'unknown') await admission.release(attempt.key);
      return state;
    },
    async 'driver.stdin'({ key, body }) {
      const stdin = await driver.stdin(key);
      // If the daemon dies, leave stdin open. On EOF, the process would treat its partial input as
      // complete.
      body.on('error', () => {}).pipe(stdin);
      stdin.on('error', () => {}).once('close', () => body.destroy());
    },
    'driver.signal': ({ key, signal }) => driver.signal(key, signal),
    'driver.setPaused': ({ key, isPaused }) => driver.setPaused(key, isPaused),
    'driver.renewLease': ({ key, remainingMs }) => driver.renewLease(key, remainingMs),
    'driver.usage': ({ key }) => driver.usage(key),
    'driver.load': ({ key }) => driver.load(key),
    'driver.imageCheck': ({ key }) => driver.imageCheck(key),
    'driver.check': ({ key, command, timeoutMs }) => driver.check(key, command, timeoutMs),
    'driver.setProjectRoutes': async (routes) => await driver.setProjectRoutes?.(routes),
    'driver.ownerOf': ({ pid }) => driver.ownerOf(pid),
    'driver.removeVolume': ({ name }) => driver.removeVolume(name),
    async 'driver.runVolumeJob'({ job, body }) {
      const rules = await readApprovedRules(home, config);
      const resolved = await withResolvedRepository(job, (mount) =>
        sharedDirectories.find(mount, rules, false),
      );
      return { body: await workloads.volumeJobs.run(resolved.job, body, resolved.share) };
    },
    'driver.removeCache': ({ name }) => driver.removeCache(name),
    async 'driver.pullImage'({ pull, hasPeers, isCapped, archiveSha256: sha256, ...image }, abort) {
      if (image.build)
        assertPrivilegesAllowed(await readApprovedRules(home, config), {
          ...image,
          privileged: true,
        });
      const fetch = async () => withBody(await daemon.call('image.archive', { pull })).body;
      const fetchFromPeerNode = async () => {
        const sent = await daemon.call('image.fromPeer', { pull });
        if (typeof sent === 'string' || matches(SentImageFields, withBody(sent))) return sent;
        sent.body.destroy();
        throw invalidImage();
      };
      const source: ImageSource = {
        ...image,
        abort,
        ...(sha256 !== undefined && { archive: { sha256, fetch } }),
        ...(hasPeers && { fetchFromPeerNode }),
        ...(isCapped && { pace: (bytes: number) => daemon.call('image.pace', { bytes }) }),
      };
      return await driver.pullImage(source, (progress) =>
        notify('image.progress', { pull, progress }),
      );
    },
    'driver.findImage': ({ name }) => driver.findImage(name),
    'driver.packImage': async ({ name }) => ({ body: await driver.packImage(name) }),
  };
}
