/** Measures, exports, imports and backs up the volumes of this node. */

import { randomUUID } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import type { ShareIdentity } from '../../domain/nodes/share-identity.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import type { HostNetworkRule } from '../../domain/runtimes/network-mode.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import type { VolumeJobs, WorkerDriver } from '../ports.ts';
import { pack, unpack } from './archives.ts';
import { VolumeCopies } from './copies.ts';
import { JobMeter } from './job-meter.ts';
import { type JobStreams, runSandboxed, warnOfTrustedXattrs } from './job-sandbox.ts';
import {
  encodeFailure,
  encodeFrame,
  frameBytesMax,
  keepAliveMs,
  snapshotPaths,
  type VolumeJob,
} from './model/jobs.ts';
import { runPreCommand } from './pre-command.ts';
import { ResticJobs, repositoryPlace } from './restic.ts';
import type { VolumeDirectories } from './volumes.ts';
import { workspacesPlace } from './workspaces.ts';

export interface VolumeJobsDeps {
  readonly volumes: VolumeDirectories;
  readonly driver: Pick<WorkerDriver, 'check' | 'pidsOf'>;
  readonly clock: Clock;
  /** The owner's host network setting. It applies because restic reaches servers from the host network. */
  readonly hostNetwork: HostNetworkRule;
}

const summaryLine = /^(tar: Exiting|Fatal: There were|Warning: |$)/;
const warningsMax = 20;
/** Linking a file again changes its ctime, so the next round of a replication would have to compare it. */
const mirrorKeptMs = 10 * 60_000;

export class SandboxedVolumeJobs implements VolumeJobs {
  readonly #deps: VolumeJobsDeps;
  readonly #copies: VolumeCopies;
  readonly #restic: ResticJobs;
  #running = 0;

  constructor(deps: VolumeJobsDeps) {
    this.#deps = deps;
    this.#copies = new VolumeCopies(deps);
    this.#restic = new ResticJobs({ ...deps, copies: this.#copies });
  }

  async run(job: VolumeJob, input: Readable, identity?: ShareIdentity): Promise<Readable> {
    const frames = new PassThrough();
    const ended = new AbortController();
    let resume = () => {};
    input.on('error', () => {});
    frames.on('drain', () => resume());
    frames.once('close', () => {
      ended.abort(new MusterError('UNAVAILABLE', 'the operation was cancelled'));
      input.destroy();
      resume();
    });
    // Under backpressure, only the latest report is kept, and precedes the next data.
    let unsent: Buffer | undefined;
    const sendReport = () => {
      if (!unsent || frames.destroyed || frames.writableNeedDrain) return;
      frames.write(unsent);
      unsent = undefined;
    };
    const meter = new JobMeter(this.#deps.clock, (progress) => {
      unsent = encodeFrame('progress', JSON.stringify(progress));
      sendReport();
    });
    const output = async (chunk: Buffer) => {
      meter.add(chunk.length);
      sendReport();
      for (let start = 0; start < chunk.length; start += frameBytesMax) {
        ended.signal.throwIfAborted();
        if (!frames.write(encodeFrame('data', chunk.subarray(start, start + frameBytesMax))))
          await new Promise<void>((resolve) => (resume = resolve));
      }
    };
    let cancelKeepAlive = () => {};
    const keepAlive = () => {
      if (!frames.destroyed && !frames.writableNeedDrain) frames.write(encodeFrame('data'));
      cancelKeepAlive = this.#deps.clock.after(keepAliveMs, keepAlive);
    };
    keepAlive();
    const warnings: string[] = [];
    const warn = (line: string) => {
      if (summaryLine.test(line) || warnings.length > warningsMax) return;
      warnings.push(warnings.length < warningsMax ? line.slice(0, 300) : 'and more');
    };
    void this.#runCounted(job, { input, output, warn, meter, signal: ended.signal }, identity)
      .then(
        () => encodeFrame('done', warnings.join('\n')),
        (error: unknown) => encodeFailure(toMusterError(error)),
      )
      .then((last) => {
        cancelKeepAlive();
        sendReport();
        if (!frames.destroyed) frames.end(last);
      });
    return frames;
  }

  async #runCounted(
    job: VolumeJob,
    streams: JobStreams,
    identity: ShareIdentity | undefined,
  ): Promise<void> {
    // The name of the job among the users of a volume. It is also the key of its mount stage.
    const place = join(this.#deps.volumes.path, `job-${randomUUID()}`);
    this.#running += 1;
    let mirrors: AsyncDisposable | undefined;
    try {
      await using _ = streams.meter;
      if (this.#running > driverLimits.volumeJobsMax)
        throw new MusterError('UNAVAILABLE', 'too many volume operations on the node; try again');
      mirrors = await this.#deps.volumes.loans.read(volumesOfJob(job));
      await this.#run(job, streams, place, identity);
    } finally {
      this.#running -= 1;
      await this.#deps.volumes.close(volumesOfJob(job), place);
      for (const other of [repositoryPlace(place), workspacesPlace(place)])
        await this.#deps.volumes.close([], other);
      const release = async () => await mirrors?.[Symbol.asyncDispose]();
      if (job.action === 'snapshot') this.#deps.clock.after(mirrorKeptMs, () => void release());
      else await release();
    }
  }

  async #run(
    job: VolumeJob,
    streams: JobStreams,
    place: string,
    identity: ShareIdentity | undefined,
  ) {
    const { volumes } = this.#deps;
    const reading = { ...streams, input: undefined };
    if ('id' in job) {
      using _ =
        job.action === 'snapshot' ? streams.meter?.watchDisk(dirname(volumes.path)) : undefined;
      return await this.#copies.run(job, streams, place);
    }
    switch (job.action) {
      case 'source-versions':
        return await this.#copies.reportVersions(job, streams, place);
      case 'survey':
        return await this.#copies.survey(job, reading, place);
      case 'repositories':
        return await this.#restic.measureManaged(streams);
      case 'remove-repository':
        return await this.#restic.removeManaged(job.location);
      case 'rename':
        return await volumes.rename(job.name, job.to);
      case 'measure': {
        const mounts = ['--ro-bind', volumes.path, '/volumes'];
        for (const [name, path] of await this.#stageElsewhere(job.names, place).catch(() => []))
          mounts.push('--ro-bind', path, `/volumes/${name}`);
        const paths = job.names.map((name) => `/volumes/${name}`);
        // du exits with 1 if a file or a volume is missing.
        const command = ['du', '-sk', ...paths] as const;
        return await runSandboxed(
          { command, mounts, tolerated: { status: 1, lines: /^/ } },
          reading,
        );
      }
      case 'test-empty': {
        const mounts = ['--ro-bind', volumes.filesOf(job.name), '/volume'];
        const command = [
          'find',
          '/volume',
          '-maxdepth',
          '0',
          '-empty',
          '-printf',
          'empty',
        ] as const;
        return await runSandboxed({ command, mounts }, reading);
      }
      case 'export':
        return await pack(await this.#read(job, place, streams), reading);
      case 'import': {
        using _ = streams.meter?.watchDisk(dirname(volumes.path));
        return await volumes.replace(job.name, place, (directory) => unpack(directory, streams));
      }
      case 'exec':
        return await runPreCommand(this.#deps, job, streams.signal);
      default:
        return await this.#restic.run(job, streams, place, identity);
    }
  }

  /** Returns the paths of those volumes that a restore has set aside on another disk. */
  async #stageElsewhere(names: readonly string[], place: string) {
    const paths = new Map<string, string>();
    let stage: MountStage | undefined;
    for (const name of names) {
      using files = await this.#deps.volumes.findElsewhere(name);
      if (files && process.getuid?.() === 0) stage ??= MountStage.create(place, 0);
      if (files)
        paths.set(name, stage?.add({ fd: files.fd, isReadOnly: true }) ?? files.realPath());
    }
    return paths;
  }

  /** Registers the job as a user of the volume, and returns the options that mount it read-only. */
  async #read(
    { name, copy }: { name: string; copy?: string },
    place: string,
    { warn, signal }: JobStreams,
  ) {
    const { volumes } = this.#deps;
    const elsewhere = (await this.#stageElsewhere([name], place)).get(name);
    if (elsewhere) {
      volumes.adopt([name], basename(place));
      return ['--ro-bind', elsewhere, snapshotPaths.directory];
    }
    {
      using _ = await volumes.lock([name]);
      await volumes.openForReading(name, place);
    }
    if (copy === undefined) await warnOfTrustedXattrs(volumes.filesOf(name), { warn, signal });
    const source =
      copy === undefined ? volumes.filesOf(name) : this.#copies.stagedFiles(copy, name);
    return ['--ro-bind', source, snapshotPaths.directory];
  }
}

/** The volumes that a job may have opened. */
function volumesOfJob(job: VolumeJob): readonly string[] {
  if (job.action === 'backup') return job.data?.names ?? [];
  if ('names' in job) return job.names;
  return 'name' in job ? [job.name] : [];
}
