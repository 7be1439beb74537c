/** Tests of `LiveFeed`: snapshots, updates, resumption and slow followers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { Frame } from '../model/live-table.ts';
import { LiveTable } from '../model/live-table.ts';
import { feedTable, LiveFeed } from './live-feed.ts';

interface Row {
  readonly id: string;
  readonly text: string;
}

/** Creates a feed with one table and a clock that the test advances. */
function testFeed() {
  const timers = new Set<() => void>();
  const state = {
    rows: [{ id: 'a', text: '1' }] as readonly Row[],
    reads: 0,
    isBroken: false,
  };
  const counts = { readers: 0, gaps: 0 };
  const table = new LiveTable<Row>(['id', 'text'], ({ id }) => id);
  const feed = new LiveFeed({
    clock: {
      now: () => 0,
      wallNow: () => 0,
      after: (_delayMs, callback) => {
        timers.add(callback);
        return () => void timers.delete(callback);
      },
    },
    boot: 'abc',
    updateEvent: 'row_update',
    counts,
    tables: {
      rows: feedTable(table, () => {
        state.reads += 1;
        if (state.isBroken) throw new Error('the disk is full');
        return state.rows;
      }),
    },
  });
  const settle = () => new Promise((resolve) => setImmediate(resolve));
  return {
    feed,
    counts,
    state,
    timers,
    /** Sets a row and advances to the next refresh. */
    change: async (text: string, id = 'a') => {
      state.rows = [...state.rows.filter((row) => row.id !== id), { id, text }];
      for (const callback of [...timers]) {
        timers.delete(callback);
        callback();
      }
      await settle();
    },
    follow: async (lastId?: string) => {
      const frames: Frame[] = [];
      const stopping = new AbortController();
      const follower = {
        onSubscribed: () => {},
        emit: async (frame: Frame) => void frames.push(frame),
      };
      const done = feed.follow(lastId, follower, stopping.signal);
      await settle();
      const stop = async () => {
        stopping.abort();
        await done;
      };
      return { frames, stop };
    },
  };
}

const eventsOf = (frames: readonly Frame[]) => frames.map(({ event }) => event);

test('a follower gets a snapshot, then an update only when something changes', async () => {
  const { feed, follow, change } = testFeed();
  const { frames, stop } = await follow();
  await change('1');
  await change('2');
  assert.deepEqual(eventsOf(frames), ['snapshot', 'row_update']);
  assert.deepEqual(JSON.parse(frames[0]?.data ?? ''), {
    at: '1970-01-01T00:00:00.000Z',
    tables: { rows: { columns: ['id', 'text'], rows: [['a', '1']] } },
  });
  assert.deepEqual(JSON.parse(frames[1]?.data ?? '').tables.rows.changed, {
    text: { values: ['2'] },
  });
  await stop();
  assert.equal(feed.followerCount, 0);
});

test('all followers receive the same frame objects', async () => {
  const { follow, change } = testFeed();
  const one = await follow();
  const other = await follow();
  await change('2');
  assert.deepEqual(eventsOf(one.frames), ['snapshot', 'row_update']);
  for (const [at, frame] of one.frames.entries()) assert.equal(other.frames[at], frame);
  await Promise.all([one.stop(), other.stop()]);
});

test('a feed without followers does not poll, and a returning follower misses nothing', async () => {
  const { follow, change, state, timers } = testFeed();
  const { frames, stop } = await follow();
  await change('2');
  await stop();
  assert.equal(timers.size, 0);
  const { reads } = state;
  await change('3');
  assert.equal(state.reads, reads);
  const again = await follow(frames.at(-1)?.id);
  assert.deepEqual(eventsOf(again.frames), ['row_update']);
  assert.match(again.frames[0]?.data ?? '', /"3"/);
  await again.stop();
});

test('a follower that missed a few updates receives them on resuming', async () => {
  const { follow, change } = testFeed();
  const watcher = await follow();
  const { frames, stop } = await follow();
  await stop();
  await change('2');
  await change('3');
  const again = await follow(frames.at(-1)?.id);
  assert.deepEqual(again.frames, watcher.frames.slice(1));
  await Promise.all([again.stop(), watcher.stop()]);
});

test('an event ID from another controller run, or an invalid one, yields a gap', async () => {
  const { follow } = testFeed();
  for (const lastId of ['fff-1', 'abc-99', 'nonsense', '']) {
    const { frames, stop } = await follow(lastId);
    assert.deepEqual(eventsOf(frames), ['gap', 'snapshot'], lastId);
    await stop();
  }
});

test('a slow follower holds one frame, and gets a new snapshot when it is too far behind', async () => {
  const { feed, counts, change } = testFeed();
  const stopping = new AbortController();
  const seen: Frame[] = [];
  const stalled = Promise.withResolvers<void>();
  const resume = Promise.withResolvers<void>();
  const emit = async (frame: Frame) => {
    seen.push(frame);
    if (seen.length > 1) return;
    stalled.resolve();
    await resume.promise;
  };
  const done = feed.follow(undefined, { onSubscribed: () => {}, emit }, stopping.signal);
  await stalled.promise;
  for (let at = 0; at < 10; at += 1) await change(String(at).repeat(10_000));
  resume.resolve();
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(eventsOf(seen), ['snapshot', 'gap', 'snapshot']);
  assert.match(seen.at(-1)?.data ?? '', /9999/);
  assert.deepEqual(counts, { readers: 1, gaps: 1 });
  stopping.abort();
  await done;
});

test('a read error rejects a new follower, and is retried for existing followers', async () => {
  const { feed, follow, change, state } = testFeed();
  const watcher = await follow();
  state.isBroken = true;
  await change('2');
  state.isBroken = false;
  await change('3');
  assert.deepEqual(eventsOf(watcher.frames), ['snapshot', 'row_update']);
  await watcher.stop();
  state.isBroken = true;
  const follower = { onSubscribed: () => {}, emit: async () => {} };
  const { signal } = new AbortController();
  await assert.rejects(feed.follow(undefined, follower, signal), /the disk is full/);
  assert.equal(feed.followerCount, 0);
});

test('the number of followers is limited', async () => {
  const { feed } = testFeed();
  const stopping = new AbortController();
  const follower = { onSubscribed: () => {}, emit: async () => {} };
  const all = Array.from({ length: taskLimits.liveFollowersMax }, () =>
    feed.follow(undefined, follower, stopping.signal),
  );
  await assert.rejects(feed.follow(undefined, follower, stopping.signal), {
    code: 'RESOURCE_EXHAUSTED',
  });
  stopping.abort();
  await Promise.all(all);
});
