/** Tests the mapping from gossip member status to node verdicts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gossipVerdicts } from '../../cluster/membership/gossip/model/node-tags.ts';
import type {
  Member,
  MemberStatus,
} from '../../cluster/membership/gossip/model/serf/serf-types.ts';

const idOf = (letter: string) => letter.repeat(32);
const names: Readonly<Record<string, string>> = { [idOf('a')]: 'nas', [idOf('b')]: 'pi' };
const nameOf = (nodeId: string) => names[nodeId];

function member(name: string, status: MemberStatus, id?: string): Member {
  return {
    name,
    status,
    address: { host: '10.0.0.1', port: 7946 },
    tags: new Map(id === undefined ? [] : [['id', id]]),
    versions: { pMin: 1, pMax: 5, pCur: 2, dMin: 2, dMax: 5, dCur: 4 },
  };
}

const verdicts = (...members: readonly Member[]) =>
  Object.fromEntries(gossipVerdicts(members, 'self', nameOf));

test('member status is mapped to the node id in its tags', () => {
  const self = member('self', 'alive');
  const agent = member('serf', 'alive');
  assert.deepEqual(verdicts(self, agent, member('nas', 'leaving', idOf('a'))), {
    [idOf('a')]: 'alive',
  });
  assert.deepEqual(
    verdicts(self, member('nas', 'left', idOf('a')), member('pi', 'alive', idOf('b'))),
    { [idOf('a')]: 'left', [idOf('b')]: 'alive' },
  );
});

test('an observer that sees no other live member reports unsure instead of failed', () => {
  const self = member('self', 'alive');
  const failed = member('nas', 'failed', idOf('a'));
  assert.deepEqual(verdicts(self, failed), { [idOf('a')]: 'unsure' });
  assert.deepEqual(verdicts(self, failed, member('serf', 'alive')), { [idOf('a')]: 'failed' });
});

test('a member that claims a node id under another name is ignored', () => {
  const other = member('serf', 'alive');
  assert.deepEqual(verdicts(other, member('liar', 'failed', idOf('a'))), {});
});
