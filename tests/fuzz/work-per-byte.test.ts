/** Tests that the parsers of network input take linear time for long runs of one byte. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertLinear } from '../support/cpu-cost.ts';
import { targets } from './targets.ts';

/** The gateway's parsers have more specific tests in src/apps/gateway/model/parser-cost.test.ts. */
const networkTargets = [
  'control link messages',
  'control link byte streams',
  'beacons',
  'join codes',
  'API keys',
  'certificate names',
  'remote memory frames',
];

for (const name of networkTargets) {
  test(`long runs of one byte in ${name} take linear time`, () => {
    const target = targets.find((each) => each.name === name);
    assert.ok(target);
    const sample = Buffer.from(target.samples[0] ?? '');
    // Only messages above 32 KiB get a check of their nesting depth, so the small inputs must be
    // that long too.
    const runBytes = name === 'control link messages' ? 1 << 20 : 32 << 10;
    for (const at of [0, sample.length >> 1, sample.length]) {
      for (const byte of '\0 ,1a[\\\xff') {
        assertLinear(JSON.stringify([at, byte]), runBytes, (bytes) => {
          const input = Buffer.concat([
            sample.subarray(0, at),
            Buffer.alloc(bytes, byte, 'latin1'),
            sample.subarray(at),
          ]);
          return () => target.check(input);
        });
      }
    }
  });
}
