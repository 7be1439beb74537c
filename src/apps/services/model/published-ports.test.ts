/** Tests which service gets a port that two have published. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { serviceRecord } from '../testing.ts';
import { maySharePorts, routedPortsOf } from './published-ports.ts';

test('a stopped service leaves its port to another service of its owner only', () => {
  const spec = { command: ['serve'], ports: { http: { publish: 8080 } } };
  const running = serviceRecord({ id: 's1', name: 'new', spec });
  const stopped = { ...running, name: 'old', isStopped: true };
  assert.equal(maySharePorts(running, stopped), true);
  assert.equal(maySharePorts(running, { ...stopped, isStopped: false }), false);
  assert.equal(maySharePorts(running, { ...stopped, ownerId: 'user:ben/1' }), false);
  const both = [stopped, running];
  assert.deepEqual(
    both.map((one) => routedPortsOf(one, both).length),
    [0, 1],
  );
  assert.equal(routedPortsOf(stopped, [stopped]).length, 1);
});
