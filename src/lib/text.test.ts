/** Tests the decoding of users' text files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeExactly, decodeText } from './text.ts';

const utf16 = (text: string) => Buffer.from(text, 'utf16le');

test('every encoding with a byte order mark, and every line end, gives the same text', () => {
  for (const end of ['\n', '\r\n', '\r']) {
    const text = `Zürich${end}𝄞${end}`;
    const marked = `\uFEFF${text}`;
    for (const bytes of [
      Buffer.from(text),
      Buffer.from(marked),
      utf16(marked),
      utf16(marked).swap16(),
    ])
      assert.equal(decodeText(bytes, 'list.txt'), 'Zürich\n𝄞\n');
  }
});

test('invalid text is rejected with the name of the file and the cause', () => {
  for (const [bytes, message] of [
    [Buffer.from('Zürich', 'latin1'), 'list.txt is not valid UTF-8'],
    [utf16('\uFEFFab').subarray(0, -1), 'list.txt is not valid UTF-16LE'],
    [utf16('ab'), 'list.txt contains NUL characters'],
  ] as const)
    assert.throws(() => decodeText(bytes, 'list.txt'), { message });
});

test('exact decoding keeps line ends and NUL', () => {
  assert.equal(decodeExactly(Buffer.from('a\r\n\0b'), 'list'), 'a\r\n\0b');
});
