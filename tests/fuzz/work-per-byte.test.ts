/** Tests that the parsers of network input take linear time for long runs of one byte. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPeerCertificate } from '../../src/domain/cluster/certificates.ts';
import { assertLinear } from '../support/cpu-cost.ts';
import { targets } from './targets.ts';

/** The gateway's parsers have more specific tests in src/apps/gateway/model/parser-cost.test.ts. */
const networkTargets = [
  'control link messages',
  'control link byte streams',
  'beacons',
  'join codes',
  'API keys',
  'remote memory frames',
];

/** Inserts runs of `runBytes` at the start, in the middle and at the end of the sample. */
function assertLinearInRuns(sample: Buffer, runBytes: number, parse: (input: Buffer) => unknown) {
  for (const at of [0, sample.length >> 1, sample.length]) {
    for (const byte of '\0 ,1a[\\\xff') {
      assertLinear(JSON.stringify([at, byte]), runBytes, (bytes) => {
        const input = Buffer.concat([
          sample.subarray(0, at),
          Buffer.alloc(bytes, byte, 'latin1'),
          sample.subarray(at),
        ]);
        return () => parse(input);
      });
    }
  }
}

for (const name of networkTargets) {
  test(`long runs of one byte in ${name} take linear time`, () => {
    const target = targets.find((each) => each.name === name);
    assert.ok(target);
    // Only messages above 32 KiB get a check of their nesting depth, so the small inputs must be
    // that long too.
    const runBytes = name === 'control link messages' ? 1 << 20 : 32 << 10;
    assertLinearInRuns(Buffer.from(target.samples[0] ?? ''), runBytes, target.check);
  });
}

// The fuzz target for certificates decodes its fields from JSON, so it would measure `JSON.parse`.
test('long runs of one byte in certificate names take linear time', () => {
  const id = 'a'.repeat(32);
  const names = {
    subjectaltname: `URI:muster://node/${id}, IP Address:10.0.0.1`,
    serialNumber: '0A',
  };
  const certificate = { subject: { CN: id, OU: 'daemon' }, ...names };
  assert.ok(readPeerCertificate(certificate).ok);
  for (const [field, sample] of Object.entries(names)) {
    assertLinearInRuns(Buffer.from(sample), 32 << 10, (input) =>
      readPeerCertificate({ ...certificate, [field]: input.toString('latin1') }),
    );
  }
});
