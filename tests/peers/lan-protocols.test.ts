/** Tests a node's mDNS, SMTP and NTP against Avahi, aiosmtpd and chrony on the test LAN. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { fakeClock } from '../e2e/support/fake-clock.ts';
import type { Machine } from '../e2e/support/machine.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { chronyd, missingPackages } from '../setup/system-packages.js';
import { until } from '../support/until.ts';

const packages = ['avahi-daemon', 'chrony', 'faketime', 'openssl', 'python3-aiosmtpd'] as const;
const skip =
  (process.getuid?.() !== 0 || missingPackages(packages).length > 0) &&
  `needs root and ${packages.join(', ')}`;

/** Each Avahi needs its own socket and PID file. Argument: the configuration file. */
const startAvahi = `
mkdir -p /run/avahi-daemon && mount -t tmpfs avahi /run/avahi-daemon &&
exec avahi-daemon --no-drop-root --no-chroot --no-rlimits --file "$1"`;

/** Sends the request with which nss-mdns resolves a name, and prints the address if there is one. */
const resolveName = `
import socket, sys
avahi = socket.socket(socket.AF_UNIX)
avahi.connect("/run/avahi-daemon/socket")
avahi.sendall(f"RESOLVE-HOSTNAME-IPV4 {sys.argv[1]}\\n".encode())
status, *words = avahi.makefile().readline().split()
print(words[-1] if status == "+" else "")`;

/**
 * Requires a login, with TLS on port 465, with STARTTLS on 587 and without encryption on 25. Records each
 * login and message as a line of JSON. Arguments: the certificate, its key and the record.
 */
const mailServer = `
import email, email.policy, json, signal, ssl, sys
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

def record(**fields):
    with open(sys.argv[3], "a") as file: print(json.dumps(fields), file=file)

def authenticate(server, session, envelope, mechanism, login):
    record(user=login.login.decode())
    return AuthResult(success=login.password == "pässword".encode(), handled=False)

class Mailbox:
    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        record(to=envelope.rcpt_tos, subject=message["subject"], defects=len(message.defects))
        return "250 OK"

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[1], sys.argv[2])
for port, options in {
    465: dict(ssl_context=tls, auth_require_tls=False),
    587: dict(tls_context=tls, require_starttls=True),
    25: dict(auth_require_tls=False),
}.items():
    Controller(Mailbox(), "0.0.0.0", port, authenticator=authenticate, auth_required=True, **options).start()
record()
signal.pause()`;

const serverAheadSeconds = 30;

describe('a node among the servers of a LAN', { skip }, () => {
  let bed: TestBed;
  let nas: MusterNode;
  let printer: Machine;
  let printerAddress: string;
  const path = (name: string) => join(bed.directory, name);
  const mailRecord = async () =>
    (await readFile(path('mail.jsonl'), 'utf8'))
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));

  useTestBed(async (testBed) => {
    bed = testBed;
    printer = await bed.machine('printer');
    printerAddress = bed.lan.addressOf(printer);
    nas = await bed.node('nas');
    const serve = (machine: Machine, program: string, ...args: readonly string[]) =>
      machine.start(program, args, { isLongRunning: true });

    // Desktops and Raspberry Pi OS run Avahi, so the node shares its port with one.
    await writeFile(path('avahi.conf'), '[server]\nenable-dbus=no\nuse-ipv6=no\n');
    for (const machine of [printer, nas.machine])
      serve(machine, 'sh', '-c', startAvahi, 'sh', path('avahi.conf'));

    const certificate = path('mail.pem');
    const key = path('mail.key');
    await printer.expect(
      ...([
        'openssl',
        'req',
        '-x509',
        '-newkey',
        'rsa:2048',
        '-nodes',
        '-subj',
        '/CN=mail',
      ] as const),
      ...['-addext', `subjectAltName=IP:${printerAddress}`, '-out', certificate, '-keyout', key],
    );
    serve(printer, 'python3', '-c', mailServer, certificate, key, path('mail.jsonl'));
    await until('the mail server listens', () => mailRecord().catch(() => false));

    // With -x, chrony does not adjust the clock, which the machines share with the host.
    const chrony = [chronyd, '-d', '-x', '-u', 'root', 'local stratum 2', 'allow', 'cmdport 0'];
    const files = [`pidfile ${path('chronyd.pid')}`, 'bindcmdaddress /'];
    const clock = Object.entries((await fakeClock(`+${serverAheadSeconds}s`)) ?? {});
    serve(printer, 'env', ...clock.map((pair) => pair.join('=')), ...chrony, ...files);
    await until(
      'chrony listens',
      async () => (await printer.expect('ss', '-Huln', 'sport = 123')) !== '',
    );

    await nas.up({ env: { NODE_EXTRA_CA_CERTS: certificate, MUSTER_NTP_SERVERS: printerAddress } });
  });

  test('Avahi resolves a service, and keeps the names of its hosts', async () => {
    const addressOn = async (machine: Machine, name: string) =>
      (await machine.execute('python3', ['-c', resolveName, name])).stdout.trim();
    const untilResolved = (machine: Machine, name: string) =>
      until(`${name} resolves on ${machine.name}`, () => addressOn(machine, name));
    await untilResolved(printer, 'printer.local');
    for (const name of ['printer', 'web'])
      await nas.expect(
        ...['deploy', name, '--port', 'http', '--cpus', '0.1', '--'],
        ...['sh', '-c', 'exec python3 -m http.server "$PORT"'],
      );
    const nasAddress = bed.lan.addressOf(nas.machine);
    for (const machine of [printer, nas.machine]) {
      assert.equal(await untilResolved(machine, 'web.local'), nasAddress);
      assert.equal(await untilResolved(machine, 'nas.local'), nasAddress);
      // After a conflict, Avahi would have renamed its host to printer-2.
      assert.equal(await untilResolved(machine, 'printer.local'), printerAddress);
    }
  });

  test('an alert is mailed with TLS or STARTTLS, and a password is never sent unencrypted', async () => {
    async function createChannel(port: number, password: string) {
      const before = (await mailRecord()).length;
      const { exitCode, stderr } = await nas.muster(
        [
          ...['alerts', 'channels', 'create', 'email', '--name', `mail-${port}`],
          ...['--to', 'ann@example.org', '--server', `${printerAddress}:${port}`],
          ...['--user', 'ann@example.org'],
        ],
        { stdin: `${password}\n` },
      );
      return { exitCode, stderr, received: (await mailRecord()).slice(before) };
    }
    assert.match((await createChannel(587, 'wrong')).stderr, /535/);
    for (const port of [465, 587]) {
      const { exitCode, stderr, received } = await createChannel(port, 'pässword');
      assert.equal(exitCode, 0, stderr);
      const [login, { subject, ...message }] = received;
      assert.deepEqual(login, { user: 'ann@example.org' });
      assert.deepEqual(message, { to: ['ann@example.org'], defects: 0 });
      assert.match(subject, /test/i);
    }
    const { stderr, received } = await createChannel(25, 'pässword');
    assert.match(stderr, /STARTTLS/);
    assert.deepEqual(received, []);
  });

  test('the drift of the clock is measured against chrony', async () => {
    const driftSeconds = await until(
      'the drift is known',
      async () => (await nas.nodes())[0]?.clock_drift_s ?? undefined,
    );
    assert.ok(Math.abs(driftSeconds + serverAheadSeconds) < 2, `${driftSeconds} s`);
  });
});
