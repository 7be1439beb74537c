/** A scripted node for tests of backups. Its repositories are lists in memory. */
import { hash } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { after } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import type { TestCluster } from '../../daemon/testing/cluster.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import {
  copiesFeature,
  encodeFailure,
  encodeFrame,
  type PartFacts,
  partNamesOf,
  snapshotPaths,
  type VolumeJob,
} from '../../execution/volumes/model/jobs.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { TestClient } from '../../platform/http/testing/client.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { ResticSnapshots } from './model/backup-format.ts';

/** By location, the repositories of the node to which a peer writes. */
const served = new Map<string, Map<string, ResticSnapshots>>();
const idOf = (job: VolumeJob) => hash('sha256', JSON.stringify(job));

export const repositoryDisk = '8:16';

/** Joins a node that starts and stops every replica at once, and completes every volume job. */
export async function storageNode(
  cluster: TestCluster,
  name: string,
  overrides: Partial<DataOf<'register'>> = {},
) {
  const worker = new TestWorker(cluster, await cluster.join(name, false), {
    ...forServices,
    features: [...(forServices.features ?? []), copiesFeature],
    heartbeat_ms: 600_000,
    ...overrides,
  });
  after(() => worker.http.close());
  const node = {
    worker,
    jobs: new Array<VolumeJob>(),
    /** By location. */
    repositories: new Map<string, ResticSnapshots>(),
    /** By the id of the snapshot. */
    manifests: new Map<string, string>(),
    /** By volume or host path, what differs from a small part on an empty disk. */
    facts: new Map<string, Partial<PartFacts>>(),
    /** Runs when the node has received a job, before it connects for it. */
    beforeConnecting: (): unknown => undefined,
    /** Runs before each job, and can delay it, fail it or add frames to its output. */
    intercept: (_job: VolumeJob, _frames: PassThrough): unknown => undefined,
  };

  function outputOf(job: VolumeJob): unknown {
    if (job.action === 'snapshot') return { pausing: [], taken: { files: [], at: 0, pause_ms: 0 } };
    if (job.action === 'survey')
      return partNamesOf(job).map((part) => ({
        name: part,
        bytes: 1024,
        linked_bytes: 0,
        is_file: false,
        is_empty: false,
        workspace: '',
        disk: '',
        can_snapshot: false,
        free_bytes: 2 ** 30,
        method: 'rename',
        ...node.facts.get(job.paths.find((it) => it.name === part)?.source ?? part),
      }));
    if (job.action === 'restore' && job.phase === 'apply')
      return [...job.volumes, ...job.targets]
        .flatMap((it) => (it.in_place ? [] : it.aside))
        .join('\n');
    if (job.action === 'repository-disk') return repositoryDisk;
    if (job.action === 'repositories')
      return [...node.repositories.keys()].map((it) => `1\t/repositories/${it}\n`).join('');
    if (job.action === 'remove-repository') node.repositories.delete(job.location);
    if (job.action === 'list-files' && !job.path.endsWith('missing'))
      return `${JSON.stringify({ path: `/data/${job.path}`, size: 5 })}\n`;
    if (job.action === 'dump') return node.manifests.get(job.snapshot);
    if (!('repository' in job)) return undefined;
    const { kind, location } = job.repository;
    if (job.action === 'prepare') {
      served.set(location, node.repositories);
      return location;
    }
    const repositories = (kind === 'peer' && served.get(location)) || node.repositories;
    const stored = repositories.get(location) ?? [];
    if (job.action === 'forget')
      node.repositories.set(
        location,
        stored.filter(({ id }) => !job.snapshots.includes(id)),
      );
    if (job.action === 'backup') {
      const snapshot = {
        id: idOf(job),
        time: new Date(job.at).toISOString(),
        hostname: job.host,
        paths: [snapshotPaths[job.data ? 'directory' : 'manifest']],
        tags: [...job.tags],
      };
      repositories.set(location, [...stored, snapshot]);
    }
    return job.action === 'snapshots' ? stored : undefined;
  }

  async function runJob({ job, stream_id: id }: DataOf<'volume_job'>): Promise<void> {
    const body = new PassThrough();
    node.jobs.push(job);
    node.beforeConnecting();
    body.write(encodeFrame('data'));
    worker.http.call('POST', `/internal/streams/${id}`, { body }).catch(() => undefined);
    try {
      await node.intercept(job, body);
      if (job.action === 'backup' && !job.data) {
        const { text } = await worker.http.call('GET', `/internal/volume-inputs/${id}`);
        node.manifests.set(idOf(job), text);
      }
      const output = outputOf(job);
      body.write(encodeFrame('data', typeof output === 'string' ? output : JSON.stringify(output)));
      body.end(encodeFrame('done'));
    } catch (error) {
      body.end(encodeFailure(toMusterError(error)));
    }
  }

  const forever = async (step: () => Promise<unknown>) => {
    for (;;) await step();
  };
  void forever(async () => void runJob((await worker.next('volume_job')).data));
  void forever(() => worker.run());
  void forever(() => worker.respond('image_prepare', { progress: null }));
  void forever(async () => {
    const { task_id, attempt } = (await worker.next('task_cancel')).data;
    worker.end({ task_id, attempt }, {}, 'cancelled');
  });
  return node;
}

/** Waits for the end of an operation on data, and returns its result. */
export function untilEnded(client: TestClient, key: string, id: string) {
  return until('the operation has ended', async () => {
    const { data }: { data: { state: string; error: string | null; warnings: string[] } } = (
      await client.call('GET', `/api/v1/data-operations/${id}`, { key })
    ).json;
    return data.state !== 'running' && data;
  });
}
