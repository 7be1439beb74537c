/** Runs the jobs of a consistent copy: a snapshot on the source, and its transfer to another node. */

import { randomUUID } from 'node:crypto';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import { type DataVersion, parseVersions } from '../../../execution/volumes/model/data-versions.ts';
import {
  type CopiedData,
  type CopiedPath,
  copiesFeature,
  freezerFeature,
  type PartFacts,
  partNamesOf,
  Survey,
} from '../../../execution/volumes/model/jobs.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { formatSize } from '../../../lib/size.ts';
import { matches } from '../../../lib/validate.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { Volumes } from '../controller.ts';
import { parseJson } from '../model/parse-json.ts';
import type { Copy } from '../model/replication.ts';
import { parseSnapshotReport } from '../model/snapshot-report.ts';
import { sum } from '../model/sum.ts';
import type { NodeJobs, PlacedJob } from './node-jobs.ts';
import type { Tracker } from './operations.ts';
import type { StaleCopies } from './stale-copies.ts';

interface Deps {
  readonly volumes: Volumes;
  readonly jobs: NodeJobs;
  readonly staleCopies: StaleCopies;
  readonly nodeDirectory: NodeDirectory;
  readonly clock: Clock;
}

/** The volumes and host paths that have a version. A nested path has the name of the outermost one. */
interface Versioned {
  readonly names: readonly string[];
  readonly paths: readonly CopiedPath[];
  /** See the job `source-versions`. */
  readonly advance?: { readonly from: readonly DataVersion[]; readonly renewed: readonly string[] };
}

/** The data that is read on one node. */
export interface Content extends Omit<CopiedData, 'id'> {
  readonly fromId: string;
  /** The accounts whose services mount `paths`. */
  readonly accounts: readonly string[];
}

interface Source extends Content {
  readonly id: string;
  readonly pauseMsMax?: number | undefined;
  /** The source will be deleted, so no writer may be left. */
  readonly isFinal?: boolean;
  /** Absent for a temporary copy. */
  readonly versioned?: Versioned;
}

interface SurveyOptions {
  readonly measured?: readonly string[];
  readonly omitted?: readonly string[];
  readonly mayBeMissing?: boolean;
}

export class Copier {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Throws unless the node is online and can take and receive copies. */
  assertAble(nodeId: string, failover: 'manual' | 'auto' = 'manual'): void {
    const {
      name = 'that was removed',
      online,
      features,
    } = this.#deps.nodeDirectory.live(nodeId) ?? {};
    if (!online) throw new MusterError('UNAVAILABLE', `the node ${name} is not online`);
    if (failover === 'auto' && !features?.has(freezerFeature))
      throw new MusterError(
        'UNSATISFIABLE',
        `automatic failover needs cgroups on the node ${name}`,
        {
          details:
            'to stop a service reliably, a node needs cgroup controllers and the freezer of cgroup v2',
          suggestion: `run muster doctor on ${name}, or use --failover manual`,
        },
      );
    if (features?.has(copiesFeature)) return;
    throw new MusterError('UNSATISFIABLE', `the node ${name} does not support consistent copies`, {
      details: 'it needs Linux',
    });
  }

  /** Returns the id of a copy that the nodes delete after its disposal, or after the controller restarts. */
  async temporary(...nodeIds: readonly string[]): Promise<Disposable & { readonly id: string }> {
    const { volumes, staleCopies } = this.#deps;
    for (const nodeId of nodeIds) this.assertAble(nodeId);
    const id = randomUUID();
    staleCopies.inUse.add(id);
    await volumes.commit(
      nodeIds.map((nodeId) => volumes.stepToDispose({ name: id, nodeId, disposal: 'copy' })),
    );
    return {
      id,
      [Symbol.dispose]() {
        staleCopies.inUse.delete(id);
        staleCopies.wake();
      },
    };
  }

  copiedVersions(id: string, nodeId: string, signal: AbortSignal) {
    return this.#readVersions({ nodeId, job: { action: 'copied-versions', id } }, signal);
  }

  /** Rejects with NOT_FOUND if a source is missing. */
  async sourceVersions(
    nodeId: string,
    versioned: Versioned,
    signal: AbortSignal,
    warnings?: string[],
  ): Promise<readonly DataVersion[]> {
    if (versioned.names.length + versioned.paths.length === 0) return [];
    const job = { action: 'source-versions', ...versioned } as const;
    const reported = await this.#readVersions({ nodeId, job }, signal, warnings);
    const sources: readonly CopiedPath[] = [
      ...versioned.names.map((name) => ({ name, source: name })),
      ...versioned.paths,
    ];
    // The node reports real paths, which can differ from those in the specs.
    return sources.map(({ name, source, is_read_only = false }, at) => {
      const version = reported[at];
      if (!version) throw new MusterError('UNAVAILABLE', 'the node sent an invalid response');
      return { ...version, source, part: name, is_read_only };
    });
  }

  async #readVersions(job: PlacedJob, signal: AbortSignal, warnings?: string[]) {
    const versions = parseVersions(await this.#deps.jobs.read(job, signal, warnings));
    if (versions) return versions;
    throw new MusterError('UNAVAILABLE', 'the node sent an invalid response');
  }

  /** Runs the job `survey`. Returns a function that has the facts of each part. */
  async survey(
    { fromId: nodeId, names, paths, accounts }: Omit<Content, 'live'>,
    { measured = [], omitted = [], mayBeMissing = false }: SurveyOptions,
    signal: AbortSignal,
    warnings?: string[],
    report?: Tracker['report'],
  ): Promise<(part: string) => PartFacts> {
    const job = {
      action: 'survey',
      names,
      paths,
      measured,
      omitted,
      may_be_missing: mayBeMissing,
    } as const;
    const parsed = parseJson(
      await this.#deps.jobs.read({ nodeId, accounts, job }, signal, warnings, report),
    );
    const parts = matches(Survey, parsed) ? parsed : [];
    return (part) => {
      const facts = parts.find(({ name }) => name === part);
      if (facts) return facts;
      throw new MusterError('UNAVAILABLE', 'the node sent an invalid response');
    };
  }

  /** Rejects with RESOURCE_EXHAUSTED unless the data directory of `toId` has room for a new copy. */
  async requireSpace(content: Content, toId: string, { signal, begin }: Tracker): Promise<void> {
    begin('measuring the data');
    const measured = partNamesOf(content);
    const destination = { fromId: toId, names: [randomUUID()], paths: [], accounts: [] };
    const [source, target] = await Promise.all([
      this.survey(content, { measured }, signal),
      this.survey(destination, { mayBeMissing: true }, signal),
    ]);
    const needed = sum(measured.map((name) => source(name).bytes));
    const free = sum(destination.names.map((name) => target(name).free_bytes));
    if (needed <= free) return;
    throw new MusterError(
      'RESOURCE_EXHAUSTED',
      `${this.#deps.nodeDirectory.live(toId)?.name} has no disk space for the copy`,
      {
        details: `it needs ${formatSize(needed)} in the node's data directory, and ${formatSize(Math.max(0, free))} are available; free space there, or use muster backup and muster restore --on`,
      },
    );
  }

  async snapshot(source: Source, { signal, begin, report }: Tracker): Promise<Copy> {
    const {
      id,
      fromId,
      names,
      paths,
      live,
      accounts,
      pauseMsMax = serviceLimits.copyPauseMsDefault,
    } = source;
    const { jobs, clock } = this.#deps;
    const job = {
      action: 'snapshot',
      id,
      names,
      paths,
      live,
      ...(source.filter && { filter: source.filter }),
      must_be_idle: source.isFinal ?? false,
      pause_ms_max: pauseMsMax,
    } as const;
    const omissions: string[] = [];
    begin('taking a consistent copy');
    const startedAt = clock.wallNow();
    const { pausing, taken } = parseSnapshotReport(
      await jobs.read({ nodeId: fromId, job, accounts }, signal, omissions, report),
    );
    if (!pausing || !taken)
      throw new MusterError('UNAVAILABLE', 'the node sent an invalid response');
    return {
      at: startedAt,
      sourceTime: taken.at,
      baseTime: 0,
      pauseMs: pausing.length > 0 ? taken.pause_ms : 0,
      omissions,
      volumes: names,
      paths: paths.map((it) => ({
        name: it.name,
        source: it.source,
        isFile: taken.files.includes(it.name),
      })),
    };
  }

  /** Takes a snapshot and sends its changes since `previous`. Resolves when it is on the disk of `toId`. */
  async round(
    source: Source,
    toId: string,
    previous: Copy | null,
    tracker: Tracker,
  ): Promise<Copy> {
    const { id, fromId, names, paths, live, accounts, versioned } = source;
    const copy = await this.snapshot(source, tracker);
    const omissions = [...copy.omissions];
    const versions = versioned
      ? await this.sourceVersions(fromId, versioned, tracker.signal, omissions)
      : [];
    // A temporary copy has one generation, and a replication updates the older of two.
    const since = { changed_since: (versioned ? previous?.baseTime : previous?.sourceTime) ?? 0 };
    const generation = versioned && { versions, prepares_next: !source.isFinal };
    for (const isLast of [false, true]) {
      tracker.begin(`copying to ${this.#deps.nodeDirectory.live(toId)?.name}`);
      const warnings = await this.#deps.jobs.pipe(
        {
          nodeId: fromId,
          accounts,
          job: { action: 'send', id, names, paths, live, ...(!isLast && since) },
        },
        { nodeId: toId, job: { action: 'receive', id, is_last: isLast, ...generation } },
        tracker,
      );
      omissions.push(...warnings);
    }
    return { ...copy, omissions, versions, baseTime: previous?.sourceTime ?? 0 };
  }

  /** Returns the fingerprints of the host paths, by the names of their parts. */
  async fingerprints(
    { id, fromId, paths, accounts }: Source,
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, string>> {
    const job = { action: 'fingerprint', id, paths } as const;
    const text =
      paths.length === 0
        ? ''
        : await this.#deps.jobs.read({ nodeId: fromId, accounts, job }, signal);
    return new Map(
      text.matchAll(/^(\S+) ([\da-f]{64})$/gm).map(([, part = '', hash = '']) => [part, hash]),
    );
  }
}
