/**
 * Copies a stopped controller's store between SQLite and PostgreSQL.
 *
 * The source is never changed, and stays locked during the copy. The target receives either everything,
 * verified, or nothing, so the process may be killed at any time. A target that is already identical to
 * the source counts as copied, which lets a repeated run finish an interrupted one.
 */
import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { readMembershipStatus } from '../../../cluster/membership/identity/membership-file.ts';
import type { MachineIds } from '../../../cluster/membership/identity/model/machine-ids.ts';
import type { ClusterRecord, NodeRecord } from '../../../domain/nodes/node-record.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { syncPath } from '../../../lib/system/private-files.ts';
import {
  type Contents,
  type ContentsSummary,
  isEmpty,
  summarise,
} from '../../../platform/store/contents.ts';
import { describeAddress, type PostgresAddress } from '../../../platform/store/model.ts';
import {
  inTransaction,
  loadServer,
  type Statement,
} from '../../../platform/store/postgres/connections.ts';
import {
  lockOutControllers,
  readContents,
  writeContents,
} from '../../../platform/store/postgres/contents.ts';
import { createPostgresStore } from '../../../platform/store/postgres/store.ts';
import { withSqliteContents, writeSqliteFile } from '../../../platform/store/sqlite/contents.ts';

/** Plain data, so that it can be sent to a subprocess. */
export interface CopyJob {
  readonly home: string;
  readonly machineIds: MachineIds;
  readonly target: 'postgres' | 'sqlite';
  readonly sqlitePath: string;
  readonly address: PostgresAddress;
}

interface Controller {
  readonly nodeId: string;
  readonly clusterId: string;
}

/** Rejects with CONFLICT if either store is in use, or if the target holds other data. */
export async function copyStore(job: CopyJob, clock: Clock): Promise<ContentsSummary> {
  const controller = await readController(job);
  if (job.target === 'sqlite') {
    return await withPostgres(job, clock, async (statement) => {
      const source = await summariseSource(() => readContents(statement), controller);
      await copyToSqlite(job.sqlitePath, () => readContents(statement), source);
      return source;
    });
  }
  return await withSqliteContents(job.sqlitePath, async (read) => {
    const source = await summariseSource(read, controller);
    await withPostgres(job, clock, async (statement) => {
      const suggestion =
        'use an empty database, or delete its data with: drop schema muster cascade';
      const found = await summarise(readContents(statement));
      if (isCopied(source, found, describeAddress(job.address), suggestion)) return;
      await writeContents(statement, read());
      assertIdentical(source, await summarise(readContents(statement)));
    });
    return source;
  });
}

async function readController({ home, machineIds }: CopyJob): Promise<Controller> {
  const { joined, problem } = await readMembershipStatus(home, machineIds);
  if (problem instanceof Error) throw problem;
  if (!joined?.membership.node.roles.includes('controller')) throw notAController(home);
  return { nodeId: joined.identity.nodeId, clusterId: joined.membership.cluster.id };
}

export function notAController(home: string): MusterError {
  return new MusterError('INVALID_CONFIG', 'this node is not a controller, so it has no store', {
    details: `the data directory is ${home}`,
    suggestion: 'run the command on the controller, as the user that starts it',
  });
}

/** Runs `work` in one transaction, during which no controller can use the database. */
async function withPostgres<Result>(
  { address }: CopyJob,
  clock: Clock,
  work: (statement: Statement) => Promise<Result>,
): Promise<Result> {
  // Opening the store checks the server and creates the tables.
  const store = createPostgresStore({ address, clock });
  await store.open();
  await store.close();
  return await inTransaction(
    await loadServer(address, clock),
    'isolation level read committed',
    async (statement) => {
      await lockOutControllers(statement);
      return await work(statement);
    },
  );
}

async function copyToSqlite(
  path: string,
  read: () => Contents,
  source: ContentsSummary,
): Promise<void> {
  const summariseFile = (file: string) =>
    withSqliteContents(file, (readFile) => summarise(readFile()));
  const suggestion = 'move that file elsewhere, then try again';
  if (existsSync(path) && isCopied(source, await summariseFile(path), path, suggestion)) return;
  const unverified = `${path}.unverified`;
  const remove = () =>
    Promise.all(['', '-wal'].map((suffix) => rm(unverified + suffix, { force: true })));
  await remove();
  try {
    await writeSqliteFile(unverified, read());
    assertIdentical(source, await summariseFile(unverified));
    await rename(unverified, path);
    await syncPath(dirname(path));
  } finally {
    await remove();
  }
}

/** Also checks that the store is this controller's, and that no other controller would keep using it. */
async function summariseSource(
  read: () => Contents,
  { nodeId, clusterId }: Controller,
): Promise<ContentsSummary> {
  const found: { cluster?: ClusterRecord; nodes: NodeRecord[] } = { nodes: [] };
  async function* inspected() {
    for await (const call of read()) {
      for (const [kind, collection, id, body] of call) {
        if (kind !== 'document.put') break;
        const record = (): unknown => JSON.parse(String(body));
        // This collection contains only node records.
        if (collection === 'nodes') found.nodes.push(record() as NodeRecord);
        if (collection !== 'settings' || id !== 'cluster') continue;
        // This document is the cluster record.
        found.cluster = record() as ClusterRecord;
      }
      yield call;
    }
  }
  const summary = await summarise(inspected());
  if (found.cluster?.id !== clusterId) {
    throw new MusterError('INVALID_CONFIG', "the current store does not hold this node's cluster", {
      details: `it holds ${found.cluster?.id ?? 'no cluster'}, but this node is a member of ${clusterId}`,
      suggestion: 'check the store setting: muster config show',
    });
  }
  const others = found.nodes.filter(
    ({ id, roles, state }) => id !== nodeId && state === 'active' && roles.includes('controller'),
  );
  if (others.length === 0) return summary;
  throw new MusterError(
    'CONFLICT',
    'the cluster has other controllers, which would keep using the old store',
    {
      details: others.map(({ name }) => name).join(', '),
      suggestion:
        'remove them with muster controllers remove NAME, migrate the store, then add them again',
    },
  );
}

/** Returns true if the target is identical to the source, and false if it is empty. Otherwise throws. */
function isCopied(
  source: ContentsSummary,
  target: ContentsSummary,
  name: string,
  suggestion: string,
): boolean {
  if (target.sha256 === source.sha256) return true;
  if (isEmpty(target)) return false;
  throw new MusterError('CONFLICT', 'the target store is not empty', {
    details: `${name} contains ${countsOf(target)}`,
    suggestion,
  });
}

function assertIdentical(source: ContentsSummary, copy: ContentsSummary): void {
  if (copy.sha256 === source.sha256) return;
  throw new MusterError('INTERNAL', 'the copy differs from the store, so it was discarded', {
    details: `the store has ${countsOf(source)}; the copy had ${countsOf(copy)}`,
    suggestion: 'the current store is unchanged; check the target for triggers or a failing disk',
  });
}

function countsOf({ documents, tasks, attempts, auditEntries }: ContentsSummary): string {
  return `${documents} documents, ${tasks} tasks, ${attempts} attempts and ${auditEntries} audit entries`;
}
