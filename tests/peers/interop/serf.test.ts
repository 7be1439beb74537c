/**
 * Tests a mixed gossip cluster of real Serf agents and Muster nodes, with and without encryption.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { until } from '../../support/until.ts';
import {
  Lab,
  type LabMember,
  type LabQueryResult,
  labSkipReason,
  type OurMember,
  type QueryExtra,
  type RealMember,
} from './lab.ts';

const skip = labSkipReason();
const queryTries = 3;
/** Longer than a probe and shorter than the suspicion timeout of the `lan` gossip profile. */
const pauseMs = 3500;
const suspicionMs = 4000;

for (const key of [undefined, randomBytes(32).toString('base64')]) {
  const title = key === undefined ? 'without encryption' : 'with encryption';
  describe(`five Serf agents and five Muster nodes in one cluster, ${title}`, { skip }, () => {
    let lab: Lab;
    const real: RealMember[] = [];
    const ours: OurMember[] = [];
    /**
     * Lists Muster nodes first. Polling an agent starts its CLI, so agents are checked once gossip
     * has probably reached them.
     */
    const all = (): LabMember[] => [...ours, ...real];
    let keys = key === undefined ? {} : { keys: [key] };
    const encrypt = key === undefined ? {} : { encrypt: key };

    /**
     * Waits until each of `by` sees the named members with this status. Undefined means not listed.
     */
    async function untilSeen(
      name: string | readonly string[],
      status: string | undefined,
      by: readonly LabMember[] = all(),
    ): Promise<void> {
      for (const member of by) {
        await until(`${member.name} sees ${name} as ${status}`, async () => {
          // Fetch the member list once for all names.
          const members = await member.members();
          return [name].flat().every((one) => members.get(one)?.status === status);
        });
      }
    }

    before(async () => {
      lab = await Lab.create(10);
      for (let host = 1; host <= 5; host++) {
        real.push(await lab.startSerf(host, { ...encrypt, args: [`-tag=role=real${host}`] }));
      }
      for (let host = 6; host <= 10; host++) {
        ours.push(await lab.startMuster(host, { ...keys, tags: { role: `our${host}` } }));
      }
    });
    after(() => lab?.destroy());

    it('joins work in both directions, and all members see each other alive', async () => {
      await nth(ours, 0).join(nth(real, 0).address);
      await nth(real, 1).join(nth(ours, 0).address);
      await nth(ours, 1).join(nth(real, 1).address);
      await nth(ours, 2).join(nth(ours, 1).address);
      await nth(real, 2).join(nth(ours, 2).address);
      await nth(real, 3).join(nth(real, 0).address);
      await nth(ours, 3).join(nth(real, 3).address);
      await nth(real, 4).join(nth(ours, 3).address);
      await nth(ours, 4).join(nth(real, 2).address);
      // A member that gossip misses catches up through push/pull with a random peer, every 30 s.
      await untilSeen(namesOf(all()), 'alive');
      for (const member of all()) assert.equal((await member.members()).size, 10);
    });

    it('tag updates propagate in both directions', async () => {
      await nth(real, 0).setTag('zone', 'a');
      await nth(ours, 0).setTag('zone', 'b');
      for (const member of all()) {
        await until(`${member.name} sees the new tags`, async () => {
          const members = await member.members();
          const theirs = members.get('real1')?.tags;
          const our = members.get('our6')?.tags;
          return theirs?.zone === 'a' && our?.zone === 'b' && our.role === 'our6';
        });
      }
    });

    it('user events from either implementation reach all members', async () => {
      await nth(real, 1).sendEvent('from-real', 'one');
      await nth(ours, 1).sendEvent('from-ours', 'two');
      for (const member of ours) {
        for (const [name, payload] of [
          ['from-real', 'one'],
          ['from-ours', 'two'],
        ]) {
          await member.untilEvent(`${member.name} receives ${name}`, (happened) =>
            ['event', name, payload].every((part, i) => happened[i] === part),
          );
        }
      }
      for (const member of real) {
        for (const event of ['from-real', 'from-ours']) {
          const file = join(lab.directory, `${member.name}-${event}`);
          await until(`${member.name} receives ${event}`, () => contentOf(file) !== '');
        }
      }
    });

    it('queries from either implementation get acks and responses from all members', async () => {
      const names = namesOf(all());
      for (const sender of [nth(real, 2), nth(ours, 2)]) {
        const { acks, responses } = await queryWithRetries(sender, 'abc', {}, names);
        assert.deepEqual(acks.toSorted(), names.toSorted());
        for (const name of names) assert.equal(responses.get(name), `${name} heard abc`);
      }
    });

    it("only members that match a query's filter respond, also with relaying", async () => {
      for (const sender of [nth(real, 2), nth(ours, 2)]) {
        const pair = ['our7', 'real2'];
        const byName = await queryWithRetries(sender, 'x', { nodes: pair }, pair);
        assert.deepEqual([...byName.responses.keys()].toSorted(), pair);
        const extra = { tags: { role: '^(our8|real.)$' }, relayFactor: 2 };
        const expected = ['our8', 'real1', 'real2', 'real3', 'real4', 'real5'];
        const { responses } = await queryWithRetries(sender, 'x', extra, expected);
        assert.deepEqual([...responses.keys()].toSorted(), expected);
      }
    });

    it('the round-trip time to an agent is measured', async () => {
      await until('a round-trip time is known', async () => {
        const ms = await nth(ours, 0).call<number | undefined>('roundTripMs', 'real1');
        return ms !== undefined && ms > 0 && ms < 100;
      });
    });

    if (key !== undefined) {
      it('keys can be rotated from a Serf agent and from a Muster node', async () => {
        const second = randomBytes(32).toString('base64');
        await nth(real, 0).serf('keys', '-install', second);
        await nth(real, 0).serf('keys', '-use', second);
        await nth(real, 0).serf('keys', '-remove', key);
        const listed = await nth(real, 0).serf('keys', '-list');
        assert.match(listed, /\[10\/10\]/);
        assert.ok(listed.includes(second) && !listed.includes(key));
        const third = randomBytes(32).toString('base64');
        assert.equal(await nth(ours, 0).call('installKey', third), 0);
        assert.equal(await nth(ours, 0).call('useKey', third), 0);
        assert.equal(await nth(ours, 0).call('removeKey', second), 0);
        assert.deepEqual(await nth(ours, 0).call('listKeys'), [[third, 10]]);
        const names = namesOf(all());
        const { acks } = await queryWithRetries(nth(real, 3), 'after', {}, names);
        assert.equal(acks.length, 10);
        keys = { keys: [third] };
      });
    }

    it('a paused node refutes the suspicion and marks no other member failed', async () => {
      const missed = new Set<unknown>();
      for (const paused of [nth(ours, 4), nth(real, 4)]) {
        const pausedMs = performance.now();
        await paused.signal('SIGSTOP');
        await new Promise((resolve) => {
          setTimeout(resolve, pauseMs);
        });
        await paused.signal('SIGCONT');
        // On a busy machine the pause may exceed the suspicion timeout, so a failure report is
        // correct.
        if (performance.now() - pausedMs > suspicionMs) missed.add(paused.name);
        await untilSeen(paused.name, 'alive');
      }
      for (const member of all()) {
        for (const [name, { status }] of await member.members()) {
          assert.equal(status, 'alive', `${member.name} sees ${name}`);
        }
      }
      const failures = ours
        .flatMap(({ reportedEvents: happened }) => happened)
        .filter(([, change, name]) => change === 'failed' && !missed.has(name));
      assert.deepEqual(failures, []);
    });

    it('both sides detect a partition, and it heals', async () => {
      const partitionedHosts = [4, 5, 9, 10];
      await lab.separate(partitionedHosts, true);
      const majoritySide = [nth(ours, 0), nth(real, 0)];
      const minoritySide = [nth(ours, 4), nth(real, 4)];
      await untilSeen(['our10', 'real5'], 'failed', majoritySide);
      await untilSeen(['our6', 'real1'], 'failed', minoritySide);
      await lab.separate(partitionedHosts, false);
      await untilSeen(namesOf(all()), 'alive');
    });

    it('a name conflict is resolved by majority vote, and the loser shuts down', async () => {
      const impostor = await lab.startMuster(1, { ...keys, name: 'our7', port: 7950 });
      await impostor.join(nth(real, 0).address);
      await impostor.untilEvent('the impostor loses the name', ([type]) => type === 'nameLost');
      await untilSeen('our7', 'alive');
      assert.ok(!nth(ours, 1).reportedEvents.some(([type]) => type === 'nameLost'));
      await impostor.signal('SIGKILL');
    });

    it('a graceful leave is reported as left for both implementations', async () => {
      const leaver = takeLast(ours);
      const realLeaver = takeLast(real);
      await Promise.all([leaver.leave(), realLeaver.leave()]);
      await untilSeen(namesOf([leaver, realLeaver]), 'left');
    });

    it('a crashed node rejoins from its snapshot without a join address', async () => {
      const snapshot = join(lab.directory, 'snapshot');
      const first = await lab.startMuster(10, { ...keys, name: 'comeback', snapshot });
      await first.join(nth(real, 0).address);
      await untilSeen('comeback', 'alive');
      await until('the snapshot lists other members', () =>
        contentOf(snapshot).includes('alive: real1 10.77.0.1:7946'),
      );
      await first.signal('SIGKILL');
      await untilSeen('comeback', 'failed', all());
      const second = await lab.startMuster(10, { ...keys, name: 'comeback', snapshot });
      await untilSeen('comeback', 'alive', [...all(), second]);
      await second.leave();
      await untilSeen('comeback', 'left');
    });

    it('crashed members are marked failed, and removal marks them left or prunes them', async () => {
      const ourVictim = takeLast(ours);
      const realVictim = takeLast(real);
      await Promise.all([ourVictim.signal('SIGKILL'), realVictim.signal('SIGKILL')]);
      await untilSeen(namesOf([ourVictim, realVictim]), 'failed');
      await nth(real, 0).serf('force-leave', ourVictim.name);
      await untilSeen(ourVictim.name, 'left');
      await nth(ours, 0).call('removeMember', realVictim.name, true);
      await untilSeen(realVictim.name, undefined);
    });
  });
}

/**
 * Sends a query and retries until all of `by` have acknowledged and responded, because datagrams
 * may be lost. Returns the result of the last try, even if it is incomplete.
 */
async function queryWithRetries(
  sender: LabMember,
  payload: string,
  extra: QueryExtra,
  by: readonly string[],
): Promise<LabQueryResult> {
  for (let tries = 1; ; tries++) {
    const result = await sender.query('question', payload, extra);
    const { acks, responses } = result;
    const isComplete = by.every((name) => acks.includes(name) && responses.has(name));
    if (isComplete || tries === queryTries) return result;
  }
}

function namesOf(members: readonly LabMember[]): readonly string[] {
  return members.map(({ name }) => name);
}

/** Returns the file's content, or an empty string if it does not exist. */
function contentOf(file: string): string {
  return existsSync(file) ? readFileSync(file, 'utf8') : '';
}

function nth<Member>(members: readonly Member[], index: number): Member {
  const member = members[index];
  if (member === undefined) throw new Error(`there is no member ${index} any more`);
  return member;
}

/** Removes and returns the last member. */
function takeLast<Member>(members: Member[]): Member {
  const member = nth(members, members.length - 1);
  members.pop();
  return member;
}
