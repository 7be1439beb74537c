import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { BusySockets, type SocketLine } from './busy-sockets.ts';

/** Says back what it hears, and counts how often it heard, and how often by the runtime. */
function startEcho(batch?: null) {
  // However slow this machine is, all happens within a second.
  const sockets = new BusySockets(new ManualClock(), batch);
  const count = { heard: 0, calledBack: 0, byRuntime: 0, closed: 0 };
  const unsent = new Map<SocketLine, Buffer>();
  const say = (line: SocketLine, bytes: Uint8Array) => {
    const taken = Math.max(0, line.write(bytes, bytes.length));
    if (taken < bytes.length) {
      unsent.set(line, Buffer.from(bytes.subarray(taken)));
      line.pause();
    } else if (unsent.delete(line)) line.resume();
  };
  const server = Bun.listen<SocketLine>({
    hostname: '127.0.0.1',
    port: 0,
    socket: {
      open: (socket) => {
        const line = sockets.lineOf(socket, (chunk, length) => {
          const bytes = chunk.subarray(0, length);
          count.heard += 1;
          sockets.afterOthers(() => (count.calledBack += 1));
          const before = unsent.get(line);
          // After a write that was cut short, the runtime may tell of what comes in spite of a pause.
          if (before) unsent.set(line, Buffer.concat([before, bytes]));
          else say(line, bytes);
        });
        socket.data = line;
      },
      data: ({ data }, bytes) => {
        count.byRuntime += 1;
        data.came(bytes);
      },
      drain: ({ data }) => {
        const left = unsent.get(data);
        if (data.drained() && left) say(data, left);
      },
      end: (socket) => socket.end(),
      close: ({ data }) => {
        count.closed += 1;
        data.closed();
      },
      error: () => {},
      connectError: () => {},
    },
  });
  return { server, sockets, count };
}

const isTheSame = 'what comes on busy sockets is what was sent, and others have their turn';
test(isTheSame, (context) => tryEcho(context));
test(`${isTheSame}, also without io_uring`, (context) => tryEcho(context, null));

async function tryEcho(context: TestContext, batch?: null) {
  const { server, sockets, count } = startEcho(batch);
  context.after(() => {
    server.stop(true);
    sockets.close();
  });
  const clients = Array.from({ length: 4 }, () => connect(server.port, '127.0.0.1'));
  let turns = 0;
  const others = setInterval(() => (turns += 1), 1);
  context.after(() => clearInterval(others));
  await Promise.all(
    clients.map(async (socket, number) => {
      for (let round = 0; round < 300; round++) {
        // Now and then more than fits the buffers of the system.
        const size = round % 100 === 9 ? 8 << 20 : 1 + ((round * 7919 + number) % 5000);
        const sent = Buffer.alloc(size, `${number}:${round};`);
        const heard: Buffer[] = [];
        socket.write(sent);
        for (let left = size; left > 0; left -= heard.at(-1)?.length ?? 0) {
          const [bytes] = (await once(socket, 'data')) as [Buffer];
          heard.push(bytes);
        }
        assert.ok(Buffer.concat(heard).equals(sent), `round ${round} came back as something else`);
      }
      const closed = once(socket, 'close');
      socket.end();
      await closed;
    }),
  );
  assert.ok(
    count.byRuntime < count.heard / 2,
    `${count.byRuntime} of ${count.heard} by the runtime`,
  );
  assert.ok(turns > 0, 'a timer had no turn');
  assert.equal(count.calledBack, count.heard);
  assert.equal(count.closed, clients.length);
}

test('what the system does not take of gathered answers goes out before all others', (context) => {
  const sockets = new BusySockets(new ManualClock());
  context.after(() => sockets.close());
  let room = 0;
  let said = '';
  const socket = {
    fd: -1,
    pause() {},
    resume() {},
    end() {},
    write(bytes: Uint8Array, start = 0, length = bytes.length) {
      const taken = Math.min(room, length);
      room -= taken;
      said += Buffer.from(bytes.subarray(start, start + taken)).toString();
      return taken;
    },
  };
  const line = sockets.lineOf(socket, () => {});
  room = 3;
  line.sendKept(Buffer.from('first'));
  room = 1;
  assert.equal(line.write(Buffer.from('second'), 6), 0);
  assert.equal(line.drained(), false);
  room = 5;
  assert.equal(line.drained(), true);
  assert.equal(line.write(Buffer.from('second'), 6), 4);
  assert.equal(said, 'firstseco');
});
