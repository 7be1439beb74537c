/** Tests that task output is sanitised for terminals only. */
import assert from 'node:assert/strict';
import { Writable } from 'node:stream';
import { test } from 'node:test';
import { Output } from './output.ts';

async function shown(isTTY: boolean, chunks: readonly string[]): Promise<string> {
  let all = '';
  const stream = new Writable({
    write(data: Buffer, _encoding, done) {
      all += data.toString('latin1');
      done();
    },
  });
  const output = new Output(Object.assign(stream, { isTTY }), true);
  for (const chunk of chunks) await output.writeTaskOutput(Buffer.from(chunk, 'latin1'));
  return all;
}

const latin1 = (text: string) => Buffer.from(text).toString('latin1');

test('a terminal receives a task’s text and colours, but no other escape sequences', async () => {
  const harmless = latin1('50 %\r\x1b[31;1mröd\x1b[0m\tdone\x1b[K\n');
  assert.equal(await shown(true, [harmless]), harmless);
  // Set clipboard, set title, query cursor position (the reply is typed into the shell), cursor up,
  // 8-bit CSI.
  const hostile = [
    '\x1b]52;c;cm0=\x07',
    '\x1b]0;root\x1b\\',
    '\x1b[6n',
    '\x1b[2A',
    latin1('\x9b6n'),
  ];
  const escaped = [
    '\\x1b]52;c;cm0=\\x07',
    '\\x1b]0;root\\x1b\\',
    '\\x1b[6n',
    '\\x1b[2A',
    '\\x9b6n',
    '\\x07[m',
  ];
  for (const [at, text] of hostile.entries()) {
    assert.equal(await shown(true, [text, '.']), `${escaped[at]}.`);
    // The result does not depend on chunk boundaries.
    assert.equal(await shown(true, [...text.split(''), '.']), `${escaped[at]}.`);
  }
  assert.equal(await shown(true, harmless.split('')), harmless);
});

test('files and pipes receive a task’s output unchanged', async () => {
  const bytes = '\x1b]52;c;cm0=\x07\xff\x00\x9b';
  assert.equal(await shown(false, [bytes]), bytes);
});
