/** The privileged process's handlers for the `driver.*` operations. */

import { join } from 'node:path';
import { Readable } from 'node:stream';
import { attemptName } from '../../execution/exec-driver/attempt.ts';
import { throwImageNotFound } from '../../execution/images/model/image-errors.ts';
import type { AttemptKey, DriverEvents, ImageSource } from '../../execution/ports.ts';
import { withResolvedPaths } from '../../execution/volumes/model/jobs.ts';
import { MusterError } from '../../lib/errors.ts';
import { tooManyFiles } from '../../lib/system/descriptor-passing.ts';
import { readLendingRules } from '../lending-rules.ts';
import type { AttemptStart } from '../protocol.ts';
import { assertGpuDevices, assertOwnDirectory } from './owner-rules.ts';
import type { HandlerGroup, SessionContext } from './session-context.ts';

/** Sends the driver's events to the daemon. A start and an exit that directly follows are one message. */
function relayEvents({ attemptsDirectory, workloads, notify }: SessionContext): DriverEvents {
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

      void workloads.directories
        .summarize(join(attemptsDirectory, 'active', attemptName(key)))
        .catch(() => undefined)
        .then((summary) => notify('driver.exited', { key, exit, start, summary }));
    },
    changed: (capabilities) => notify('driver.changed', capabilities),
  };
}

export function driverHandlers(context: SessionContext): HandlerGroup<'driver'> {
  const { home, config, attemptsDirectory, workloads, daemon, notify } = context;
  const { driver, runtimeImages, housekeeping, sharedDirectories } = workloads;
  return {
    'driver.start': () => driver.start(relayEvents(context)),
    'driver.stop': () => driver.stop(),
    async 'driver.launch'({ passedFiles, ...launch }) {
      using held = new DisposableStack();
      const passed = passedFiles === undefined ? [] : context.sockets.takeAll(passedFiles);
      const fds = passed.map((file) => held.use(file).fd);
      assertOwnDirectory(attemptsDirectory, launch);
      const inputs = launch.inputs?.map((input) => {
        if (input.sizeBytes === undefined) return input;
        const source = fds.shift();
        if (source === undefined) throw tooManyFiles();
        return { ...input, source };
      });
      await driver.launch({ ...launch, ...(inputs && { inputs }) });
    },
    async 'driver.testGpu'(request) {
      assertGpuDevices(request.devices);
      return await workloads.testGpu(request);
    },
    async 'driver.adopt'(attempt) {
      assertOwnDirectory(attemptsDirectory, attempt);
      return await driver.adopt(attempt.key, attempt.directory, attempt.bundle);
    },
    async 'driver.stdin'({ key, body }) {
      const stdin = await driver.stdin(key);
      // If the daemon dies, leave stdin open. On EOF, the process would treat its partial input as
      // complete.
      body.on('error', () => {}).pipe(stdin);
      stdin.on('error', () => {}).once('close', () => body.destroy());
    },
    'driver.signal': ({ key, signal }) =>
      signal === undefined ? driver.giveBack?.(key) : driver.signal(key, signal),
    'driver.setPaused': ({ key, isPaused }) => driver.setPaused(key, isPaused),
    'driver.renewLease': ({ key, remainingMs }) => driver.renewLease(key, remainingMs),
    'driver.usage': ({ key }) => driver.usage(key),
    'driver.load': ({ key }) => driver.load(key),
    'driver.imageCheck': ({ key }) => driver.imageCheck(key),
    'driver.check': ({ key, command, timeoutMs }) => driver.check(key, command, timeoutMs),
    'driver.setProjectRoutes': (routes) => workloads.setProjectRoutes(routes),
    'driver.ownerOf': ({ pid }) => driver.ownerOf(pid),
    'driver.removeVolume': ({ name }) => housekeeping.removeVolume(name),
    async 'driver.runVolumeJob'({ job, body }) {
      const rules = await readLendingRules(home, config);
      const resolved = await withResolvedPaths(job, (mount) =>
        sharedDirectories.find(mount, rules, false),
      );
      return { body: await workloads.volumeJobs.run(resolved.job, body, resolved.identity) };
    },
    'driver.testStorage': () => housekeeping.testStorage(),
    'driver.containerLevel': ({ id }) => housekeeping.containerLevel(id),
    'driver.pruneContainers': ({ kept, services }) => housekeeping.pruneContainers(kept, services),
    async 'driver.replicaVolumes'({ after, services }) {
      if (services) await housekeeping.setServices(services);
      return await housekeeping.replicaVolumes(after);
    },
    'driver.removeCache': ({ name }) => housekeeping.removeCache(name),
    async 'driver.pullImage'({ pull, content, archiveSha256: sha256, ...image }, abort) {
      const fetch = async () => {
        const { body } = await daemon.call('image.archive', { pull });
        if (body instanceof Readable) return body;
        throw new MusterError('INVALID_ARGUMENT', 'the daemon sent no archive for the image');
      };
      const source: ImageSource = {
        ...image,
        abort,
        ...(sha256 !== undefined && { archive: { sha256, fetch } }),
        ...(content && { content: { ...content, fetch } }),
      };
      return await runtimeImages.pullImage(source, (progress, isWarning) =>
        notify('image.progress', { pull, progress, isWarning }),
      );
    },
    'driver.findImage': ({ name }) => runtimeImages.findImage?.(name) ?? null,
    'driver.packImage': async ({ name }) => ({
      body: (await runtimeImages.packImage?.(name)) ?? throwImageNotFound(name),
    }),
  };
}
