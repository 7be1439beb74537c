/** Tests log forwarding to a real rsyslog, and the handling of OTLP failures. */

import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, before, describe, type TestContext, test } from 'node:test';
import { missingPackages, systemPath } from '../../../tests/setup/system-packages.js';
import { createThrowawayAuthority } from '../../../tests/support/throwaway-authority.ts';
import { until } from '../../../tests/support/until.ts';
import { freePort } from '../../execution/network/free-port.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { loadConfig } from '../../platform/config/model/config.ts';
import { createTappedLog } from '../logs/node-log.ts';
import { openTelemetry } from './telemetry.ts';
import { startOtlpReceiver } from './testing.ts';

/** The address in the test certificate. */
const host = '127.0.0.1';

async function open(t: TestContext, env: Record<string, string>, node = 'nas') {
  const clock = createSystemClock();
  const log = createTappedLog({ debug() {}, info() {}, warn() {}, error() {} }, clock, 100);
  const telemetry = await openTelemetry({
    env,
    clock,
    log,
    config: loadConfig({ flags: {}, env, file: null }),
    sender: () => ({ node, cluster: 'home' }),
    readHeadersFile: async () => 'authorization=hunter2',
  });
  t.after(() => telemetry.stop());
  const failure = () =>
    until('the failure is logged', () =>
      log.recent().find(({ message }) => message === 'export failed'),
    );
  return { telemetry, log, failure };
}

const skip =
  missingPackages(['rsyslog', 'rsyslog-gnutls']).length > 0 && 'rsyslog is not installed';

describe('forwarding to rsyslog', { skip }, () => {
  const ports = { udp: 0, tcp: 0, tls: 0 };
  let directory = '';
  let server: ChildProcess;
  const path = (name: string) => join(directory, name);
  const linesFrom = async (node: string) =>
    (await readFile(path('out'), 'utf8')).split('\n').filter((line) => line.startsWith(`${node}|`));

  async function start(): Promise<void> {
    await rm(path('out'), { force: true });
    server = spawn('rsyslogd', ['-n', '-f', path('conf'), '-i', path('pid')], {
      env: { PATH: systemPath() },
      stdio: 'ignore',
    });
    await until('rsyslog has started', async () =>
      (await readFile(path('out'), 'utf8')).includes('start'),
    );
  }

  async function stop(): Promise<void> {
    server.kill('SIGKILL');
    await once(server, 'exit');
    await rm(path('pid'), { force: true });
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'rsyslog-'));
    while (new Set(Object.values(ports)).size < 3 || ports.udp === 0)
      for (const name of ['udp', 'tcp', 'tls'] as const) ports[name] = await freePort(host);
    const { credentials } = await (await createThrowawayAuthority()).certify('logs');
    await writeFile(path('ca'), credentials.caPem);
    await writeFile(path('cert'), credentials.certificatePem);
    await writeFile(path('key'), credentials.keyPem);
    await writeFile(
      path('conf'),
      `global(workDirectory="${directory}" processInternalMessages="on" DefaultNetstreamDriverCAFile="${path('ca')}"
         DefaultNetstreamDriverCertFile="${path('cert')}" DefaultNetstreamDriverKeyFile="${path('key')}")
       module(load="imudp") module(load="imtcp")
       input(type="imudp" address="${host}" port="${ports.udp}")
       input(type="imtcp" address="${host}" port="${ports.tcp}")
       input(type="imtcp" address="${host}" port="${ports.tls}"
         StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
       template(name="fields" type="string" string="%hostname%|%pri-text%|%app-name%|%procid%|%msgid%|%msg%\\n")
       action(type="omfile" file="${path('out')}" template="fields")\n`,
    );
    await start();
  });
  after(async () => {
    await stop();
    await rm(directory, { recursive: true });
  });

  for (const protocol of ['udp', 'tcp', 'tls'] as const) {
    test(`the daemon's log and a service's output arrive over ${protocol}`, async (t) => {
      const env = {
        MUSTER_LOG_FORWARD: `${protocol}://${host}:${ports[protocol]}`,
        MUSTER_LOG_FORWARD_SERVICES: 'on',
        MUSTER_LOG_FORWARD_CA_FILE: path('ca'),
      };
      const { telemetry, log } = await open(t, env, protocol);
      log.debug('below the log level');
      log.warn('the disk is full', { path: 'é\n', token: 'hunter2' });
      const source = { service: 'web', taskId: 't1', attempt: 1, stream: 'stderr' } as const;
      telemetry.forwardOutput?.(source, Readable.from([Buffer.from('€ 1\n<0>1 forged\n')]));
      const [daemon = '', ...service] = await until('three lines have arrived', async () => {
        const lines = await linesFrom(protocol);
        return lines.length >= 3 && lines.toSorted();
      });
      const prefix = `${protocol}|daemon.warning|muster|-|-|`;
      assert.equal(daemon.slice(0, prefix.length), prefix);
      const { time: _time, ...fields } = JSON.parse(daemon.slice(prefix.length));
      assert.deepEqual(fields, {
        level: 'warn',
        msg: 'the disk is full',
        path: 'é\n',
        token: '[Redacted]',
      });
      assert.deepEqual(
        service,
        ['<0>1 forged', '€ 1'].map((text) => `${protocol}|user.info|muster.web|t1|stderr|${text}`),
      );
    });
  }

  test('nothing is sent to a syslog server with an untrusted certificate', async (t) => {
    const { log, failure } = await open(
      t,
      { MUSTER_LOG_FORWARD: `tls://${host}:${ports.tls}` },
      'wary',
    );
    log.info('private');
    assert.match(String((await failure()).fields['problem']), /certificate/);
    assert.deepEqual(await linesFrom('wary'), []);
  });

  test('lines that are logged while the server is down arrive after its restart', async (t) => {
    const { log, failure } = await open(
      t,
      { MUSTER_LOG_FORWARD: `tcp://${host}:${ports.tcp}` },
      'patient',
    );
    const arrival = (text: string) =>
      until(`${text} has arrived`, async () => (await linesFrom('patient')).join().includes(text));
    log.info('before');
    await arrival('before');
    await stop();
    log.info('may be lost with the connection');
    await until('the connection is known to be lost', () => {
      log.info('during');
      return log.recent().some(({ message }) => message === 'export failed');
    });
    await failure();
    await start();
    await arrival('during');
  });
});

test('OTLP retries after 503, counts the records lost to 401, and never logs its headers', async (t) => {
  const receiver = await startOtlpReceiver(host);
  const { telemetry, log, failure } = await open(t, {
    OTEL_EXPORTER_OTLP_LOGS_ENDPOINT: `${receiver.url}/v1/logs`,
  });
  t.after(() => receiver.stop());
  receiver.status = 503;
  log.error('first', { count: 3, list: [1] });
  await failure();
  receiver.status = 200;
  const [first] = await until(
    'the export has resumed',
    () => receiver.logs.some(({ body }) => body === 'export resumed') && receiver.logs,
  );
  assert.partialDeepStrictEqual(first, {
    body: 'first',
    level: 'ERROR',
    attributes: { count: 3, list: '[1]', 'host.name': 'nas', 'service.name': 'muster' },
  });
  assert.deepEqual(telemetry.dropped(), { logs: 0 });
  receiver.status = 401;
  log.info('second');
  await until('the loss is counted', () => Number(telemetry.dropped().logs) > 0);
  assert.equal(receiver.requests[0]?.authorization, 'hunter2');
  assert.doesNotMatch(JSON.stringify(log.recent()), /hunter2/);
});

test('OTLP over HTTPS requires a trusted certificate', async (t) => {
  const { credentials } = await (await createThrowawayAuthority()).certify('collector');
  const senders: unknown[] = [];
  const server = createServer(
    { key: credentials.keyPem, cert: credentials.certificatePem },
    (request, response) => {
      senders.push(request.headers['x-sender']);
      request.resume().on('end', () => response.end());
    },
  );
  const port = await freePort(host);
  await once(server.listen(port, host), 'listening');
  const directory = await mkdtemp(join(tmpdir(), 'otlp-'));
  await writeFile(join(directory, 'ca'), credentials.caPem);
  const env = { OTEL_EXPORTER_OTLP_LOGS_ENDPOINT: `https://${host}:${port}` };
  const wary = await open(t, { ...env, OTEL_EXPORTER_OTLP_HEADERS: 'x-sender=wary' });
  const trusting = await open(t, {
    ...env,
    OTEL_EXPORTER_OTLP_HEADERS: 'x-sender=trusting',
    OTEL_EXPORTER_OTLP_CERTIFICATE: join(directory, 'ca'),
  });
  t.after(async () => {
    server.close().closeAllConnections();
    await rm(directory, { recursive: true });
  });
  trusting.log.info('private');
  await until('the line has arrived', () => senders.length > 0);
  wary.log.info('private');
  assert.match(String((await wary.failure()).fields['problem']), /certificate/);
  assert.deepEqual(senders, ['trusting']);
});

test('the OpenTelemetry packages are loaded only if OTLP is configured', () => {
  const script = `
    import { loadConfig } from '../../platform/config/model/config.ts';
    import { openTelemetry } from './telemetry.ts';
    for (const env of [{}, { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://localhost' }]) {
      await openTelemetry({ env, config: loadConfig({ flags: {}, env, file: null }), readHeadersFile: async () => null });
      console.log(Object.keys(require.cache).some((path) => path.includes('@opentelemetry')));
    }`;
  const output = execFileSync(process.execPath, ['--eval', script], {
    cwd: import.meta.dirname,
    encoding: 'utf8',
    env: {},
  });
  assert.equal(output, 'false\ntrue\n');
});
