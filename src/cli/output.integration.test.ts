import assert from 'node:assert/strict';
import { Writable } from 'node:stream';
import { test } from 'node:test';
import { Output } from './output.ts';

async function shown(isTTY: boolean, pieces: readonly string[]): Promise<string> {
  let all = '';
  const stream = new Writable({
    write(data: Buffer, _encoding, done) {
      all += data.toString('latin1');
      done();
    },
  });
  const output = new Output(Object.assign(stream, { isTTY }), true);
  for (const piece of pieces) await output.writeOfTask(Buffer.from(piece, 'latin1'));
  return all;
}

const latin1 = (text: string) => Buffer.from(text).toString('latin1');

test('a terminal gets text and colours of a task, and none of its orders', async () => {
  const harmless = latin1('50 %\r\x1b[31;1mröd\x1b[0m\tdone\x1b[K\n');
  assert.equal(await shown(true, [harmless]), harmless);
  // The clipboard, the title, a question whose answer is typed into the shell, lines above, a short ESC [.
  const hostile = [
    '\x1b]52;c;cm0=\x07',
    '\x1b]0;root\x1b\\',
    '\x1b[6n',
    '\x1b[2A',
    latin1('\x9b6n'),
  ];
  const seen = [
    '\\x1b]52;c;cm0=\\x07',
    '\\x1b]0;root\\x1b\\',
    '\\x1b[6n',
    '\\x1b[2A',
    '\\x9b6n',
    '\\x07[m',
  ];
  for (const [at, text] of hostile.entries()) {
    assert.equal(await shown(true, [text, '.']), `${seen[at]}.`);
    // However it is cut.
    assert.equal(await shown(true, [...text.split(''), '.']), `${seen[at]}.`);
  }
  assert.equal(await shown(true, harmless.split('')), harmless);
});

test('files and pipes get every byte of a task', async () => {
  const bytes = '\x1b]52;c;cm0=\x07\xff\x00\x9b';
  assert.equal(await shown(false, [bytes]), bytes);
});
