/** Tests for handing a listening port over with SO_REUSEPORT. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { createSystemClock } from '../system/clock.ts';
import { handOverPorts } from './reuse-port.ts';

test('after a handover, all new connections reach the next listener and none is lost', async (t) => {
  const counts: [number, number] = [0, 0];
  const listen = (at: 0 | 1, port: number) =>
    Bun.listen<undefined>({
      hostname: '127.0.0.1',
      port,
      reusePort: true,
      socket: {
        open(socket) {
          counts[at] += 1;
          socket.end();
        },
        data() {},
        drain() {},
        end() {},
        close() {},
        error() {},
        connectError() {},
      },
    });
  const old = listen(0, 0);
  t.after(() => old.stop(true));
  const connectOnce = async () => {
    const socket = connect(old.port, '127.0.0.1');
    await once(socket.resume(), 'close');
  };
  // Without a successor, the old listener keeps accepting connections.
  await handOverPorts(createSystemClock(), [old]);
  await connectOnce();
  assert.deepEqual(counts, [1, 0]);
  const next = listen(1, old.port);
  t.after(() => next.stop(true));
  const mayClose = handOverPorts(createSystemClock(), [old]);
  await Promise.all(Array.from({ length: 50 }, connectOnce));
  assert.deepEqual(counts, [1, 50]);
  await mayClose;
  old.stop(false);
  await Promise.all(Array.from({ length: 50 }, connectOnce));
  assert.deepEqual(counts, [1, 100]);
});
