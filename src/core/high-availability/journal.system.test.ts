/** Tests of the journal and its replicas, against a real etcd member. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { Readable } from 'node:stream';
import { after, before, describe, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { MusterError } from '../../lib/errors.ts';
import { createSystemClock, pause } from '../../lib/system/clock.ts';
import { EtcdClient } from '../../platform/store/journal/etcd-client.ts';
import { EtcdJournal, isOutOfSpace } from '../../platform/store/journal/etcd-journal.ts';
import { JournalReplica } from '../../platform/store/journal/journal-replica.ts';
import { createSqliteStore, type Replica } from '../../platform/store/sqlite/store.ts';
import {
  finishedTask,
  insert,
  newAudit,
  newTask,
  put,
  taskId,
} from '../../platform/store/testing/records.ts';
import { Election } from './election.ts';
import { EtcdMember, memberNameOf } from './etcd-member.ts';
import { etcdVersion } from './etcd-program.ts';

const clock = createSystemClock();
const skip = await etcdVersion().then(
  () => false,
  () => 'etcd is not installed',
);
/** A lease that outlasts every test. */
const leaseMs = 3_600_000;
const unavailable = { code: 'UNAVAILABLE' };

/** Loses the response to a number of transactions, after etcd has executed them. */
class LossyClient extends EtcdClient {
  lostCount = 0;
  /** Delays the responses to the following calls. A call with a shorter deadline fails. */
  latencyMs = 0;
  /** The number of renewals that get no response. */
  ignoredRenewals = 0;
  afterLoss: () => Promise<void> = async () => {};

  override call: EtcdClient['call'] = async (method, body, timeoutMs) => {
    const isIgnored = method === 'lease/keepalive' && this.ignoredRenewals-- > 0;
    if (isIgnored || this.latencyMs > timeoutMs) {
      await pause(clock, timeoutMs);
      throw new MusterError('UNAVAILABLE', 'no response');
    }
    if (this.latencyMs > 0) await pause(clock, this.latencyMs);
    const response = await EtcdClient.prototype.call.call(this, method, body, timeoutMs);
    // `call.call` erases the type parameter that ties the response to the method.
    if (method !== 'kv/txn' || this.lostCount === 0) return response as never;
    this.lostCount -= 1;
    await this.afterLoss();
    throw new MusterError('UNAVAILABLE', 'the response was lost');
  };
}

describe('replicas of one journal', { skip }, () => {
  let home: string;
  let member: EtcdMember;
  let leader: Controller;
  let follower: Controller;
  const stores: Replica[] = [];

  type Controller = Awaited<ReturnType<typeof openController>>;

  async function openController() {
    const store = createSqliteStore({ path: join(home, `store-${stores.length}`) });
    stores.push(store);
    await store.open();
    const client = new LossyClient(join(member.directory, 'client:0'));
    const journal = new EtcdJournal(client, clock);
    const replica = new JournalReplica(store, journal);
    replica.follow();
    return { store, client, journal, replica };
  }

  async function copyOf({ store }: Controller): Promise<string> {
    const path = join(home, `copy-${randomBytes(4).toString('hex')}`);
    await store.backup(path);
    return path;
  }

  /** Returns every row of every table, including row numbers. */
  async function contentOf(controller: Controller): Promise<unknown> {
    using database = new DatabaseSync(await copyOf(controller), { readOnly: true });
    const tables = ['tasks', 'task_specs', 'attempts', 'documents', 'audit'];
    return tables.map((table) => database.prepare(`select * from ${table} order by 1, 2`).all());
  }

  const acquire = ({ replica }: Controller) =>
    until('the lease is acquired', async () => (await replica.acquire('node', leaseMs)) ?? false);

  async function changeLeader(): Promise<void> {
    await leader.replica.release();
    await acquire(follower);
    [leader, follower] = [follower, leader];
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'journal-'));
    const log = { debug() {}, info() {}, warn() {}, error() {} };
    const dial = () => Promise.reject(new Error('there are no other members'));
    member = new EtcdMember({ home, nodeId: 'one', leaseMs: 2000, clock, log, dial });
    await member.create({
      journalId: 'test',
      generation: 0,
      members: [memberNameOf('one')],
      isFounder: true,
    });
    [leader, follower] = [await openController(), await openController()];
    await until(
      'etcd grants the lease',
      async () => (await leader.journal.acquire('node', leaseMs)) ?? false,
    );
    leader.replica.begin('test');
    await leader.store.commit([put('settings', 'first', 1)]);
    await follower.replica.installSnapshot(createReadStream(await copyOf(leader)));
  });

  after(async () => {
    await Promise.all(stores.map((store) => store.close()));
    await member.stop();
    await rm(home, { recursive: true });
  });

  test('they are identical after rejected calls, pruning and a commit of 8 MiB', async () => {
    const { store } = leader;
    const results = await Promise.allSettled([
      ...[1, 2, 3].map((n) =>
        store.commit([insert(finishedTask(n)), { kind: 'audit.append', audit: newAudit(n) }]),
      ),
      store.commit([put('settings', 'rolled-back', 1), insert(newTask(1))]),
      store.commit([put('settings', 'large', randomBytes(6 << 20).toString('base64'))]),
    ]);
    assert.deepEqual(
      results.map(({ status }) => status === 'fulfilled'),
      [true, true, true, false, true],
    );
    assert.equal(await store.prune({ finishedTasksMax: 1, auditMax: 1 }), 4);
    await changeLeader();
    assert.deepEqual(await contentOf(leader), await contentOf(follower));
    assert.equal(await leader.store.document('settings', 'rolled-back'), undefined);
  });

  test('a commit whose response is lost succeeds, and is applied once', async () => {
    const { seq = 0 } = leader.replica.position ?? {};
    leader.client.lostCount = 2;
    await leader.store.commit([insert(newTask(10))]);
    assert.equal(await leader.journal.head(), seq + 1);
    assert.ok(await leader.replica.renew());
  });

  test('a leader that cannot learn the outcome gives up, and its successor has the commit', async () => {
    leader.client.lostCount = 1;
    leader.client.afterLoss = () => leader.replica.release();
    await assert.rejects(leader.store.commit([insert(newTask(11))]), unavailable);
    leader.client.afterLoss = async () => {};
    await assert.rejects(leader.store.commit([insert(newTask(12))]), unavailable);
    await changeLeader();
    assert.ok(await leader.store.task(taskId(11)));
    assert.equal(await leader.store.task(taskId(12)), undefined);
  });

  test('a leader that does not know that it was replaced commits nothing', async () => {
    await member.client.call(
      'kv/txn',
      { success: [{ request_delete_range: { key: btoa('leader') } }] },
      60_000,
    );
    await acquire(follower);
    assert.ok(leader.journal.isHeld);
    await assert.rejects(leader.store.commit([insert(newTask(13))]), unavailable);
    assert.equal(await leader.replica.renew(), false);
    [leader, follower] = [follower, leader];
    assert.equal(await leader.journal.head(), leader.replica.position?.seq);
  });

  test('a replica behind the trimmed journal cannot lead until it has a snapshot', async () => {
    await leader.store.commit([insert(newTask(14))]);
    await leader.journal.trim(await leader.journal.head());
    await leader.replica.release();
    assert.equal(await follower.replica.acquire('node', leaseMs), null);
    await assert.rejects(follower.replica.installSnapshot(Readable.from([randomBytes(9000)])));
    assert.ok(await follower.store.task(taskId(11)), 'a damaged snapshot replaced the store');
    await follower.replica.installSnapshot(createReadStream(await copyOf(leader)));
    await changeLeader();
    assert.deepEqual(await contentOf(leader), await contentOf(follower));
  });

  test('reclaiming space clears the NOSPACE alarm, and keeps the entries that are still needed', async () => {
    await leader.store.commit([insert(newTask(90))]);
    const applied = await leader.journal.head();
    await leader.store.commit([insert(newTask(91))]);
    await leader.replica.release();
    const alarm = { action: 'ACTIVATE', alarm: 'NOSPACE', memberID: '1' };
    await leader.client.call('maintenance/alarm', alarm, 60_000);
    await assert.rejects(leader.replica.acquire('node', leaseMs), isOutOfSpace);
    await leader.journal.reclaimSpace(applied);
    assert.deepEqual(await leader.journal.read(applied - 1), []);
    assert.equal((await leader.journal.read(applied)).length, 1);
    await acquire(leader);
    await leader.store.commit([insert(newTask(92))]);
  });

  test('a controller acquires and keeps the lease when etcd is slow and a renewal is lost', async () => {
    await leader.replica.release();
    const { client, journal } = leader;
    const events: string[] = [];
    const election = new Election({
      nodeId: 'node',
      leaseMs: 8000,
      clock,
      log: { debug() {}, info() {}, warn() {}, error() {} },
      lease: {
        acquire: (...args) => journal.acquire(...args),
        renew: () => journal.renew().then((isHeld) => (events.push(`renewed ${isHeld}`), isHeld)),
        release: () => journal.release(),
        holder: () => journal.holder(),
      },
      mayCampaign: () => true,
      lead: async () => void events.push('lead'),
      stepDown: async () => void events.push('step down'),
    });
    Object.assign(client, { latencyMs: 1100, ignoredRenewals: 1 });
    election.start();
    try {
      await until('there is an outcome', () => events.length >= 2);
      assert.deepEqual(events.slice(0, 2), ['lead', 'renewed true']);
    } finally {
      client.latencyMs = 0;
      await election.stop();
    }
  });
});
