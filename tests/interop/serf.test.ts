import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { until } from '../support/until.ts';
import {
  Lab,
  type LabMember,
  type OurMember,
  type QueryAnswers,
  type QueryExtra,
  type RealMember,
  whyNoLab,
} from './lab.ts';

const skip = whyNoLab();
const queryTries = 3;
/** Longer than a probe and shorter than the suspicion timeout of the `lan` gossip profile. */
const pauseMs = 3500;
const suspicionMs = 4000;

for (const key of [undefined, randomBytes(32).toString('base64')]) {
  const title = key === undefined ? 'without encryption' : 'with encryption';
  describe(`five serf agents and five nodes of ours in one cluster, ${title}`, { skip }, () => {
    let lab: Lab;
    const real: RealMember[] = [];
    const ours: OurMember[] = [];
    /** Ours first: to ask an agent takes the start of its tool, and so it is asked when it probably knows. */
    const all = (): LabMember[] => [...ours, ...real];
    let keys = key === undefined ? {} : { keys: [key] };
    const encrypt = key === undefined ? {} : { encrypt: key };

    /** Everybody (or those given) sees these members with this status; undefined: not at all. */
    async function seen(
      name: string | readonly string[],
      status: string | undefined,
      by: readonly LabMember[] = all(),
    ): Promise<void> {
      for (const member of by) {
        await until(`${member.name} sees ${name} as ${status}`, async () => {
          // Once for all names.
          const members = await member.members();
          return [name].flat().every((one) => members.get(one)?.status === status);
        });
      }
    }

    before(async () => {
      lab = await Lab.create(10);
      for (let host = 1; host <= 5; host++) {
        real.push(await lab.real(host, { ...encrypt, args: [`-tag=role=real${host}`] }));
      }
      for (let host = 6; host <= 10; host++) {
        ours.push(await lab.ours(host, { ...keys, tags: { role: `our${host}` } }));
      }
    });
    after(() => lab?.destroy());

    it('joins happen both ways, and all see all alive', async () => {
      await nth(ours, 0).join(nth(real, 0).address);
      await nth(real, 1).join(nth(ours, 0).address);
      await nth(ours, 1).join(nth(real, 1).address);
      await nth(ours, 2).join(nth(ours, 1).address);
      await nth(real, 2).join(nth(ours, 2).address);
      await nth(real, 3).join(nth(real, 0).address);
      await nth(ours, 3).join(nth(real, 3).address);
      await nth(real, 4).join(nth(ours, 3).address);
      await nth(ours, 4).join(nth(real, 2).address);
      // Whom gossip misses learns of it when two nodes compare all they know: every 30 s, with any other.
      await seen(namesOf(all()), 'alive');
      for (const member of all()) assert.equal((await member.members()).size, 10);
    });

    it('tags and their updates are seen both ways', async () => {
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

    it('user events of each side reach everybody', async () => {
      await nth(real, 1).sendEvent('from-real', 'one');
      await nth(ours, 1).sendEvent('from-ours', 'two');
      for (const member of ours) {
        for (const [name, payload] of [
          ['from-real', 'one'],
          ['from-ours', 'two'],
        ]) {
          await member.happening(`${member.name} hears ${name}`, (happened) =>
            ['event', name, payload].every((part, i) => happened[i] === part),
          );
        }
      }
      for (const member of real) {
        for (const event of ['from-real', 'from-ours']) {
          const file = join(lab.directory, `${member.name}-${event}`);
          await until(`${member.name} hears ${event}`, () => contentOf(file) !== '');
        }
      }
    });

    it('queries of each side are acknowledged and answered by everybody', async () => {
      const names = namesOf(all());
      for (const asker of [nth(real, 2), nth(ours, 2)]) {
        const { acks, responses } = await answered(asker, 'abc', {}, names);
        assert.deepEqual(acks.toSorted(), names.toSorted());
        for (const name of names) assert.equal(responses.get(name), `${name} heard abc`);
      }
    });

    it('queries are answered only by those for whom they are, with copies relayed', async () => {
      for (const asker of [nth(real, 2), nth(ours, 2)]) {
        const pair = ['our7', 'real2'];
        const byName = await answered(asker, 'x', { nodes: pair }, pair);
        assert.deepEqual([...byName.responses.keys()].toSorted(), pair);
        const extra = { tags: { role: '^(our8|real.)$' }, relayFactor: 2 };
        const expected = ['our8', 'real1', 'real2', 'real3', 'real4', 'real5'];
        const { responses } = await answered(asker, 'x', extra, expected);
        assert.deepEqual([...responses.keys()].toSorted(), expected);
      }
    });

    it('round-trip times are known without asking', async () => {
      await until('a round-trip time is known', async () => {
        const ms = await nth(ours, 0).call<number | undefined>('roundTripMs', 'our6', 'real1');
        return ms !== undefined && ms > 0 && ms < 100;
      });
      // An agent learns where a node is when it probes it, one node a second.
      await until('the agent knows one, too', async () =>
        nth(real, 0)
          .serf('rtt', 'our6')
          .then(
            (text) => /rtt: [\d.]+ ms/.test(text),
            () => false,
          ),
      );
    });

    if (key !== undefined) {
      it('keys are rotated by serf keys, and by us', async () => {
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
        const { acks } = await answered(nth(real, 3), 'after', {}, names);
        assert.equal(acks.length, 10);
        keys = { keys: [third] };
      });
    }

    it('a paused node contradicts the suspicion and stays, and accuses no one', async () => {
      const missed = new Set<unknown>();
      for (const paused of [nth(ours, 4), nth(real, 4)]) {
        const pausedMs = performance.now();
        await paused.signal('SIGSTOP');
        await new Promise((resolve) => {
          setTimeout(resolve, pauseMs);
        });
        await paused.signal('SIGCONT');
        // On a busy machine a pause may last until the others are right to miss it.
        if (performance.now() - pausedMs > suspicionMs) missed.add(paused.name);
        await seen(paused.name, 'alive');
      }
      for (const member of all()) {
        for (const [name, { status }] of await member.members()) {
          assert.equal(status, 'alive', `${member.name} sees ${name}`);
        }
      }
      const failures = ours
        .flatMap(({ happened }) => happened)
        .filter(([, change, name]) => change === 'failed' && !missed.has(name));
      assert.deepEqual(failures, []);
    });

    it('a partition is noticed on both sides, and heals', async () => {
      const apart = [4, 5, 9, 10];
      await lab.separate(apart, true);
      const here = [nth(ours, 0), nth(real, 0)];
      const there = [nth(ours, 4), nth(real, 4)];
      await seen(['our10', 'real5'], 'failed', here);
      await seen(['our6', 'real1'], 'failed', there);
      await lab.separate(apart, false);
      await seen(namesOf(all()), 'alive');
    });

    it('two nodes with one name are told apart, and the minority goes', async () => {
      const impostor = await lab.ours(1, { ...keys, name: 'our7', port: 7950 });
      await impostor.join(nth(real, 0).address);
      await impostor.happening('the impostor gives up', ([what]) => what === 'nameLost');
      await seen('our7', 'alive');
      assert.ok(!nth(ours, 1).happened.some(([what]) => what === 'nameLost'));
      await impostor.signal('SIGKILL');
    });

    it('graceful leaves of both sides are told from failures', async () => {
      const leaver = last(ours);
      const realLeaver = last(real);
      await Promise.all([leaver.leave(), realLeaver.leave()]);
      await seen(namesOf([leaver, realLeaver]), 'left');
    });

    it('a node finds back by its snapshot after a crash, though nobody tells it where', async () => {
      const snapshot = join(lab.directory, 'snapshot');
      const first = await lab.ours(10, { ...keys, name: 'comeback', snapshot });
      await first.join(nth(real, 0).address);
      await seen('comeback', 'alive');
      await until('the snapshot knows others', () =>
        contentOf(snapshot).includes('alive: real1 10.77.0.1:7946'),
      );
      await first.signal('SIGKILL');
      await seen('comeback', 'failed', all());
      const second = await lab.ours(10, { ...keys, name: 'comeback', snapshot });
      await seen('comeback', 'alive', [...all(), second]);
      await second.leave();
      await seen('comeback', 'left');
    });

    it('crashes of both sides are told as failed, and removal as left or forgotten', async () => {
      const ourVictim = last(ours);
      const realVictim = last(real);
      await Promise.all([ourVictim.signal('SIGKILL'), realVictim.signal('SIGKILL')]);
      await seen(namesOf([ourVictim, realVictim]), 'failed');
      await nth(real, 0).serf('force-leave', ourVictim.name);
      await seen(ourVictim.name, 'left');
      await nth(ours, 0).call('removeMember', realVictim.name, true);
      await seen(realVictim.name, undefined);
    });
  });
}

/**
 * The answers to a query once these nodes have answered and acknowledged it: it travels by datagrams, so
 * that one of them may be lost, and is asked again then. The last answers in any case.
 */
async function answered(
  asker: LabMember,
  payload: string,
  extra: QueryExtra,
  by: readonly string[],
): Promise<QueryAnswers> {
  for (let tries = 1; ; tries++) {
    const answers = await asker.query('question', payload, extra);
    const { acks, responses } = answers;
    const isWhole = by.every((name) => acks.includes(name) && responses.has(name));
    if (isWhole || tries === queryTries) return answers;
  }
}

function namesOf(members: readonly LabMember[]): readonly string[] {
  return members.map(({ name }) => name);
}

/** Empty while there is no such file. */
function contentOf(file: string): string {
  return existsSync(file) ? readFileSync(file, 'utf8') : '';
}

function nth<Member>(members: readonly Member[], index: number): Member {
  const member = members[index];
  if (member === undefined) throw new Error(`there is no member ${index} any more`);
  return member;
}

/** Takes the last one away. */
function last<Member>(members: Member[]): Member {
  const member = nth(members, members.length - 1);
  members.pop();
  return member;
}
