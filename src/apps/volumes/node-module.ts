/** Node module that runs the controller's jobs on this node's volumes. */

import { pipeline, Readable, Transform } from 'node:stream';
import type { SharedDirectories } from '../../core/nodes/inventory/ports.ts';
import type { FrozenAttempts } from '../../core/worker/model/frozen-attempts.ts';
import { userRefusal } from '../../domain/nodes/served-shares.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { VolumeJobs } from '../../execution/ports.ts';
import { JobOutputDecoder } from '../../execution/volumes/model/job-output.ts';
import { encodeFailure, hasInput, withResolvedPaths } from '../../execution/volumes/model/jobs.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { ControllerClient } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { parseSnapshotReport } from './model/snapshot-report.ts';

export interface VolumeAdapters {
  readonly volumeJobs: VolumeJobs;
  readonly sharedDirectories: SharedDirectories;
}

export function volumeJobsModule(
  { log, clock }: NodeContext,
  { volumeJobs, sharedDirectories }: VolumeAdapters,
  {
    client,
    shares,
    frozen,
  }: {
    readonly frozen: FrozenAttempts;
    readonly client: ControllerClient;
    readonly shares: () => Shares;
  },
): NodeModule {
  async function start(request: DataOf<'volume_job'>): Promise<Readable> {
    const { job, stream_id: streamId, accounts = [] } = request;
    const resolved = await withResolvedPaths(job, async (mount) => {
      const found = await sharedDirectories
        .find(mount, shares(), false)
        .catch((thrown: unknown) => {
          const { reason, message, details } = toMusterError(thrown);
          // The result of a job does not carry this reason, so use the code of a missing volume.
          const isMissing = reason?.code === 'path_missing' && 'paths' in job;
          throw isMissing ? new MusterError('NOT_FOUND', message, { details }) : thrown;
        });
      // An admin has approved the paths of a project, and a version reveals no files.
      if (mount.project !== undefined || job.action === 'source-versions') return found;
      for (const account of accounts.length > 0 ? accounts : ['']) {
        const refusal = userRefusal(shares(), found.path, account);
        if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
      }
      return found;
    });
    const input = hasInput(job) ? await client.openVolumeInput(streamId) : Readable.from([]);
    const output = await volumeJobs.run(resolved.job, input, resolved.identity);
    return job.action === 'snapshot' ? watchPause(output, job.pause_ms_max) : output;
  }

  /** Suspends the health checks of the attempts that a snapshot reports as frozen. */
  function watchPause(output: Readable, pauseMsMax: number): Readable {
    const decoder = new JobOutputDecoder();
    let resume = () => {};
    const watched = new Transform({
      transform(chunk: Buffer, _encoding, done) {
        try {
          const { pausing } = parseSnapshotReport(decoder.push(chunk).join(''));
          if (pausing) {
            resume = frozen.add(pausing);
            clock.after(pauseMsMax, resume);
          }
        } catch {
          // The controller reports the job's error.
        }
        done(null, chunk);
      },
    });
    return pipeline(output, watched, () => resume());
  }

  /** Never rejects: on failure, the controller sees the stream end early. */
  async function run(request: DataOf<'volume_job'>): Promise<void> {
    const output = await start(request).catch((error: unknown) =>
      Readable.from([encodeFailure(toMusterError(error))]),
    );
    try {
      await client.sendOutput(request.stream_id, output, 0);
    } catch (error) {
      const problem = toMusterError(error).message;
      log.debug('a volume job ended early', { action: request.job.action, problem });
    } finally {
      output.destroy();
    }
  }

  return {
    linkHandlers: { volume_job: (request) => void run(request) },
  };
}
