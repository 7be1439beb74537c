/** Tests for the conversion of TLS handshake failures. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { MusterError } from './errors.ts';
import { tlsError } from './tls-errors.ts';

function failure(code: string): Error {
  return Object.assign(new Error('message from the TLS library'), { code });
}

test('a certificate that is not valid yet suggests checking the clock', () => {
  const error = tlsError(failure('CERT_NOT_YET_VALID'));
  assert.equal(error?.code, 'UNAUTHENTICATED');
  assert.match(error?.message ?? '', /not valid yet/);
  assert.match(error?.suggestion ?? '', /clock/);
  assert.match(error?.details ?? '', /CERT_NOT_YET_VALID/);
});

test('every trust failure has a suggestion, whether given as an error or a bare code', () => {
  for (const code of [
    'CERT_HAS_EXPIRED',
    'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
    'DEPTH_ZERO_SELF_SIGNED_CERT',
    'ERR_TLS_CERT_ALTNAME_INVALID',
    'ERR_SSL_TLSV1_ALERT_UNKNOWN_CA',
  ]) {
    assert.ok(tlsError(failure(code))?.suggestion, code);
    assert.equal(tlsError(code)?.details, code);
  }
});

test('unrelated errors return undefined, and a MusterError is returned unchanged', () => {
  for (const other of [failure('ECONNREFUSED'), failure('toString'), undefined, null, 7]) {
    assert.equal(tlsError(other), undefined);
  }
  const musterError = new MusterError('UNAUTHENTICATED', 'as it is');
  assert.equal(tlsError(musterError), musterError);
});
