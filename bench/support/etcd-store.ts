/** A SQLite store that commits through a journal in three etcd members on this machine. */
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import { EtcdMember, memberNameOf } from '../../src/core/high-availability/etcd-member.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { EtcdJournal } from '../../src/platform/store/journal/etcd-journal.ts';
import { JournalReplica } from '../../src/platform/store/journal/journal-replica.ts';
import type { Replica } from '../../src/platform/store/sqlite/store.ts';
import { until } from '../../tests/support/until.ts';

const nodeIds = ['one', 'two', 'three'];

/**
 * Makes the open store write through etcd. The members' traffic is relayed by this process, without
 * TLS, and there are no follower replicas. The members exit with this process.
 */
export async function replicateThroughEtcd(store: Replica, directory: string): Promise<void> {
  const clock = createSystemClock();
  const log = { debug() {}, info() {}, warn: console.warn, error: console.error };
  const dial = async (nodeId: string) => {
    const [near, far] = duplexPair();
    members[nodeIds.indexOf(nodeId)]?.accept(far);
    far.once('close', () => near.destroy());
    return near;
  };
  const members: EtcdMember[] = nodeIds.map((nodeId) => {
    const home = join(directory, nodeId);
    return new EtcdMember({ home, nodeId, leaseMs: 3000, clock, log, dial });
  });
  const record = {
    journalId: 'bench',
    generation: 0,
    members: nodeIds.map(memberNameOf),
    isFounder: true,
  };
  for (const [at, member] of members.entries()) {
    await member.relayTo(nodeIds.toSpliced(at, 1));
    await member.create(record);
  }
  const [leader] = members;
  if (!leader) throw new Error('there are no members');
  const journal = new EtcdJournal(leader.client, clock);
  await until(
    'etcd grants the lease',
    async () => (await journal.acquire('one', 3_600_000)) ?? false,
  );
  new JournalReplica(store, journal).begin(record.journalId);
}
