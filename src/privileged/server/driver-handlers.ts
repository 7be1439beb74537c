/** The privileged process's handlers for the `driver.*` operations. */
import { randomUUID } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { ImageSource } from '../../drivers/ports.ts';
import { isolationLevels } from '../../tasks/model/spec.ts';
import { readApprovedShares } from '../approved-shares.ts';
import { runDirectory } from '../paths.ts';
import { assertLaunchAllowed, assertOwnDirectory } from './owner-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

export function driverHandlers(context: SessionContext): HandlerGroup<'driver'> {
  const { home, config, attemptsDirectory, workloads, daemon, notify } = context;
  const { driver, sharedDirectories } = workloads;
  return {
    'driver.start': () =>
      driver.start({
        started: (key, startedAt, ageMs) => notify('driver.started', { key, startedAt, ageMs }),
        exited: (key, exit) => notify('driver.exited', { key, exit }),
        changed: (capabilities) => notify('driver.changed', capabilities),
      }),
    'driver.stop': () => driver.stop(),
    async 'driver.launch'(launch) {
      assertOwnDirectory(attemptsDirectory, launch);
      assertLaunchAllowed(config, launch);
      const isContainer = launch.isolationLevel >= isolationLevels.container;
      const mounts: Record<string, string> = {};
      for (const [mountPoint, path] of Object.entries(launch.mounts ?? {})) {
        mounts[mountPoint] = await sharedDirectories.find(
          path,
          await readApprovedShares(home),
          isContainer,
        );
      }
      await driver.launch({ ...launch, ...(launch.mounts && { mounts }) });
    },
    'driver.adopt'(attempt) {
      assertOwnDirectory(attemptsDirectory, attempt);
      return driver.adopt(attempt.key, attempt.directory);
    },
    async 'driver.stdin'({ key, body }) {
      const stdin = await driver.stdin(key);
      // If the daemon dies, stdin must not end: the process would take its input to be complete.
      body.on('error', () => {}).pipe(stdin);
      stdin.on('error', () => {}).once('close', () => body.destroy());
    },
    'driver.signal': ({ key, signal }) => driver.signal(key, signal),
    'driver.setPaused': ({ key, isPaused }) => driver.setPaused(key, isPaused),
    'driver.renewLease': ({ key, remainingMs }) => driver.renewLease(key, remainingMs),
    'driver.usage': ({ key }) => driver.usage(key),
    'driver.load': ({ key }) => driver.load(key),
    'driver.check': ({ key, command, timeoutMs }) => driver.check(key, command, timeoutMs),
    'driver.ownerOf': ({ pid }) => driver.ownerOf(pid),
    'driver.removeVolume': ({ name }) => driver.removeVolume(name),
    'driver.removeCache': ({ name }) => driver.removeCache(name),
    async 'driver.pullImage'({ pull, hasPeers, archiveSha256: sha256, ...image }, abort) {
      // Root never opens a path that the daemon controls, so the archive is copied.
      const copy = join(runDirectory(home), `image-${randomUUID()}`);
      const fetch = async () => {
        const { body } = await daemon.call('image.archive', { pull });
        await pipeline(body, createWriteStream(copy, { mode: 0o600 }));
        return copy;
      };
      const source: ImageSource = {
        ...image,
        abort,
        ...(sha256 !== undefined && { archive: { sha256, fetch } }),
        ...(hasPeers && { fetchFromPeerNode: () => daemon.call('image.fromPeer', { pull }) }),
      };
      try {
        return await driver.pullImage(source, (progress) =>
          notify('image.progress', { pull, progress }),
        );
      } finally {
        await rm(copy, { force: true });
      }
    },
    'driver.findImage': ({ name }) => driver.findImage(name),
    'driver.packImage': async ({ name }) => ({ body: await driver.packImage(name) }),
  };
}
