/** Tests the encoding and decoding of join codes. */

import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { isServerAddress } from '../../lib/ip-address.ts';
import { decodeJoinCode, encodeJoinCode } from './join-code-text.ts';

const example = {
  caFingerprint: new Uint8Array(16).fill(0xca),
  codeId: Uint8Array.of(1, 2, 3, 4, 5),
  secret: new Uint8Array(12).fill(0x5e),
  addresses: ['192.168.1.10:7443', 'nas.home:17443'],
};
const exampleText = encodeJoinCode(example);

const host = fc.oneof(
  fc.ipV4(),
  fc.ipV6().map((ip) => `[${ip}]`),
  fc.domain(),
  fc.stringMatching(/^[a-z0-9][a-z0-9-]{0,20}$/),
);
const address = fc
  .tuple(host, fc.oneof(fc.constant(7443), fc.integer({ min: 1, max: 65_535 })))
  .map(([name, port]) => `${name}:${port}`);
const bytes = (length: number) => fc.uint8Array({ minLength: length, maxLength: length });
const joinCode = fc.record(
  {
    caFingerprint: bytes(16),
    codeId: bytes(5),
    secret: bytes(12),
    addresses: fc.array(address, { minLength: 1, maxLength: 4 }),
  },
  { noNullPrototype: true },
);

test('a join code has the documented format', () => {
  assert.equal(
    exampleText,
    'muster1-sb5cnjpa-sb5cnjpa-sb5cnjpa-s80g40r4-0nf5wqjy-bsf5wqjy-bsf5wc9s-' +
      '68q32dhr-5rrjwc9g-5hq62wse-d1qpts9t-64vk8d1k-p5py15r',
  );
});

test('decoding ignores case, dashes and white space', async () => {
  await fc.assert(
    fc.property(joinCode, (code) => {
      const text = encodeJoinCode(code);
      assert.deepEqual(decodeJoinCode(text), { ok: true, value: code });
      const typed = ` ${text.toUpperCase().replaceAll('-', ' - ')}\r\n`;
      assert.deepEqual(decodeJoinCode(typed), { ok: true, value: code });
      assert.deepEqual(decodeJoinCode(text.replaceAll('-', '')), { ok: true, value: code });
    }),
  );
});

test('one mistyped character is reported as a typing mistake', async () => {
  const digits = '0123456789abcdefghjkmnpqrstvwxyz'.split('');
  const at = fc.integer({ min: 'muster1-'.length, max: exampleText.length - 1 });
  await fc.assert(
    fc.property(at, fc.constantFrom(...digits), (position, digit) => {
      fc.pre(exampleText[position] !== '-' && exampleText[position] !== digit);
      const text = exampleText.slice(0, position) + digit + exampleText.slice(position + 1);
      const decoded = decodeJoinCode(text);
      assert.match(decoded.ok ? '' : decoded.problem, /typing mistake/);
    }),
  );
});

test('two swapped characters are reported as a typing mistake', () => {
  const compact = exampleText.replaceAll('-', '');
  for (let i = 'muster1'.length; i + 1 < compact.length; i++) {
    const a = compact[i] ?? '';
    const b = compact[i + 1] ?? '';
    if (a === b) continue;
    const decoded = decodeJoinCode(compact.slice(0, i) + b + a + compact.slice(i + 2));
    assert.match(decoded.ok ? '' : decoded.problem, /typing mistake/);
  }
});

test('invalid input returns an error message and never throws', async () => {
  const hostile = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.string().map((text) => `muster1-${text}`),
    fc.integer({ min: 0, max: exampleText.length - 1 }).map((end) => exampleText.slice(0, end)),
    fc.constant('muster1-'.repeat(100_000)),
  );
  await fc.assert(
    fc.property(hostile, (text) => {
      const decoded = decodeJoinCode(text);
      assert.ok(!decoded.ok && decoded.problem.length > 0);
      assert.ok(decoded.problem.length < 200, 'the error does not echo the input');
    }),
  );
  assert.match(JSON.stringify(decodeJoinCode('mk1_abc')), /must begin with muster1-/);
});

test('a join code with a valid checksum but invalid addresses is rejected', () => {
  for (const addresses of [[], ['a b'], ['x:0'], ['x:65536'], Array(9).fill('x:1'), ['x/y:1']]) {
    const decoded = decodeJoinCode(encodeJoinCode({ ...example, addresses }));
    assert.equal(decoded.ok, false, addresses.join());
  }
});

test('a server address requires a host and a port', () => {
  for (const good of ['nas:7443', '10.0.0.1:1', '[::1]:65535', 'a.b-c.d:80']) {
    assert.ok(isServerAddress(good), good);
  }
  for (const bad of [
    '[10.0.0.1:99999]:1',
    '[cafe:]:1',
    '',
    'nas',
    ':1',
    'nas:',
    '::1:1',
    'nas:99999',
    'u@nas:1',
    'nas:1/x',
    '-:1',
  ]) {
    assert.ok(!isServerAddress(bad), bad);
  }
});
