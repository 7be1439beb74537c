/** Tests for the log line buffer, log search and task transcripts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StateEventView } from '../../src/client/client.ts';
import { countHits, LogLines, linesMax, markHits, Transcript } from './log-lines.ts';

test('assembles chunks into lines per stream and shows unterminated lines', () => {
  const log = new LogLines();
  log.push('stdout', 'on');
  log.push('stderr', 'oops\n');
  log.push('stdout', 'e\ntwo');
  assert.deepEqual(
    log.includingPartial().map(({ number, stream, text }) => [number, stream, text]),
    [
      [0, 'stderr', 'oops'],
      [1, 'stdout', 'one'],
      [2, 'stdout', 'two'],
    ],
  );
  log.note('attempt 2');
  assert.deepEqual(
    log.lines.map(({ text }) => text),
    ['oops', 'one', 'two', 'attempt 2'],
  );
});

test('retains the newest lines, counts dropped lines and splits overlong lines', () => {
  const log = new LogLines();
  log.push('stdout', '\n'.repeat(2 * linesMax));
  assert.ok(log.lines.length <= linesMax + linesMax / 10);
  assert.equal(log.dropped + log.lines.length, 2 * linesMax);
  assert.equal(log.lines[0]?.number, log.dropped);
  log.push('stderr', 'x'.repeat(20_000));
  assert.ok(log.includingPartial().every(({ text }) => text.length <= 8192));
});

test('a progress bar stays on one line however often it is redrawn', () => {
  const log = new LogLines();
  for (let percent = 0; percent <= 100; percent += 1) {
    log.push('stderr', `${'#'.repeat(percent)}${' '.repeat(100 - percent)} ${percent} %\r`);
  }
  assert.deepEqual(
    log.includingPartial().map(({ text }) => text),
    [`${'#'.repeat(100)} 100 %`],
  );
  log.push('stderr', '\ndone');
  assert.equal(log.includingPartial().length, 2);
});

test('counts and marks matches that span colour changes', () => {
  const log = new LogLines();
  log.push('stdout', 'nee\u001b[31mdle Needle\u001b[0m\n');
  assert.equal(countHits(log.lines, 'needle'), 2);
  assert.equal(countHits(log.lines, ''), 0);
  const [line] = log.lines;
  assert.ok(line);
  assert.deepEqual(
    markHits(line, 'NEEDLE').map(({ text, isHit }) => [text, isHit]),
    [
      ['nee', true],
      ['dle', true],
      [' ', false],
      ['Needle', true],
    ],
  );
});

const stateOf = (state: StateEventView['state'], reason: string | null = null) => ({
  state,
  attempt: 1,
  node: 'atlas',
  reason,
});

test('the final state follows the output even if it arrives first', () => {
  const log = new Transcript();
  log.state(stateOf('failed', 'exit code 1'));
  log.output({ stream: 'stdout', attempt: 1, offset: 0 }, 'one\ntwo');
  log.end();
  assert.deepEqual(
    log.lines.lines.map(({ text }) => text),
    ['one', 'two', 'failed on atlas: exit code 1'],
  );
});

test('notes skipped output and the start of each new attempt', () => {
  const log = new Transcript();
  log.state(stateOf('running'));
  log.output({ stream: 'stdout', attempt: 1, offset: 2048 }, 'late\n');
  log.output({ stream: 'stdout', attempt: 2, offset: 0 }, 'again\n');
  assert.deepEqual(
    log.lines.lines.map(({ text }) => text),
    [
      'running on atlas',
      'stdout: 2 KiB skipped; download the log to see it',
      'late',
      'attempt 2',
      'again',
    ],
  );
});
