/** Tests how replaced control links are closed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { linkProtocol } from '../../../daemon/link-messages.ts';
import { Links } from './links.ts';

function linksOf(...nodeIds: readonly string[]) {
  const clock = new ManualClock();
  const links = new Links({
    protocol: linkProtocol,
    clock,
    boot: 'b',
    peerOf: (name) => ({ name }),
  });
  const closed: number[] = [];
  for (const [id, nodeId] of nodeIds.entries())
    links.add(nodeId, { id, address: '', send: () => {}, close: () => closed.push(id) });
  return { clock, links, closed };
}

test('a replaced link is closed after a grace period', () => {
  const { clock, closed } = linksOf('nas', 'nas');
  assert.deepEqual(closed, []);
  clock.advance(60_000);
  assert.deepEqual(closed, [0]);
});

test('closing a node closes all of its links immediately, and no others', () => {
  const { links, closed } = linksOf('nas', 'nas', 'nas', 'pi', 'pi');
  links.close('nas');
  assert.deepEqual(closed, [0, 1, 2]);
});
