/** Tests how settings and variables select the destinations of spans and logs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorText } from '../../../lib/errors.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import {
  checkOtlpProtocol,
  exportSettings,
  otlpHeaders,
  unsupportedVariables,
} from './export-settings.ts';

const settingsOf = (env: Record<string, string>) =>
  exportSettings(loadConfig({ flags: {}, env, file: null }));

test('an endpoint enables spans, and logs only on request', () => {
  const off = { tracesUrl: null, logsUrl: null, forwardsServices: false };
  assert.deepEqual(settingsOf({ OTEL_EXPORTER_OTLP_ENDPOINT: '' }), off);
  const env = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://host/otlp/' };
  assert.deepEqual(settingsOf(env), { ...off, tracesUrl: 'http://host/otlp/v1/traces' });
  assert.deepEqual(settingsOf({ ...env, MUSTER_LOG_FORWARD: 'otlp', MUSTER_OTLP_TRACES: 'off' }), {
    ...off,
    logsUrl: 'http://host/otlp/v1/logs',
  });
  assert.deepEqual(settingsOf({ OTEL_EXPORTER_OTLP_LOGS_ENDPOINT: 'http://host/l' }), {
    ...off,
    logsUrl: 'http://host/l',
  });
});

test('settings that cannot be honoured are rejected', () => {
  for (const env of [
    { MUSTER_LOG_FORWARD: 'otlp' },
    { MUSTER_LOG_FORWARD: 'relp://host' },
    { MUSTER_LOG_FORWARD: 'tcp://host:70000' },
    { MUSTER_LOG_FORWARD_SERVICES: 'on' },
    { OTEL_EXPORTER_OTLP_ENDPOINT: 'localhost:4317' },
  ])
    assert.throws(() => settingsOf(env), { code: 'INVALID_CONFIG' });
  assert.throws(() => checkOtlpProtocol({ OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' }), /grpc/);
  assert.deepEqual(
    unsupportedVariables({ OTEL_SERVICE_NAME: 'a', OTEL_EXPORTER_OTLP_ENDPOINT: 'b', HOME: '/' }),
    ['OTEL_SERVICE_NAME'],
  );
});

test('headers are percent-decoded, and an error does not reveal them', () => {
  assert.deepEqual(otlpHeaders({}, 'Authorization=Basic%20YQ==, x-a = 1%2C2'), {
    authorization: 'Basic YQ==',
    'x-a': '1,2',
  });
  assert.deepEqual(otlpHeaders({ OTEL_EXPORTER_OTLP_HEADERS: 'a=1' }, 'b=2'), { a: '1' });
  for (const text of ['Authorization: hunter2', 'a=hunter2%0D%0Ab: c'])
    assert.throws(
      () => otlpHeaders({}, text),
      (error) => /header 1/.test(errorText(error)) && !errorText(error).includes('hunter2'),
    );
});
