/** Runs Pebble, the ACME test server of Let's Encrypt, with its DNS server on a loopback address. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { until } from '../../../../tests/support/until.ts';
import { testCertificates } from './gateways.ts';

/**
 * @param host A loopback address that no other test file uses.
 * @param gateway Where every domain resolves to, and the port of HTTP-01 challenges.
 */
export async function startPebble(host: string, gateway: { host: string; port: number }) {
  const directory = await mkdtemp(join(tmpdir(), 'pebble-'));
  // The daemon of a node that runs as root reads the CA file as an unprivileged user.
  await chmod(directory, 0o755);
  const file = async (name: string, content: string) => {
    await writeFile(join(directory, name), content, { mode: 0o644 });
    return join(directory, name);
  };
  const { credentials } = await (await testCertificates(host)).node();
  const config = {
    listenAddress: `${host}:14000`,
    managementListenAddress: `${host}:15000`,
    certificate: await file('cert.pem', credentials.certificatePem),
    privateKey: await file('key.pem', credentials.keyPem),
    httpPort: gateway.port,
    tlsPort: 5001,
  };
  const configFile = await file('config.json', JSON.stringify({ pebble: config }));
  const env = { ...process.env, PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0' };
  const dnsArguments = [
    ...['-dns01', `${host}:8053`, '-management', `${host}:8055`],
    ...['-http01', '', '-https01', '', '-tlsalpn01', ''],
    ...['-defaultIPv4', gateway.host, '-defaultIPv6', ''],
  ];
  const children: readonly ChildProcess[] = [
    spawn('pebble-challtestsrv', dnsArguments, { stdio: 'ignore' }),
    spawn('pebble', ['-config', configFile, '-dnsserver', `${host}:8053`], {
      env,
      stdio: 'ignore',
    }),
  ];
  const exits = children.map((child) => once(child, 'exit'));
  const rootPem = await until('Pebble listens', async () => {
    await fetch(`http://${host}:8055/`);
    const request = get(`https://${host}:15000/roots/0`, { ca: credentials.caPem });
    const [response] = await once(request, 'response');
    return await text(response);
  });
  return {
    directoryUrl: `https://${host}:14000/dir`,
    /** The CA of Pebble's own HTTPS certificate. */
    caFile: await file('ca.pem', credentials.caPem),
    /** The root of the certificates that Pebble issues. */
    rootPem,
    /** The API that changes the DNS server's records. */
    dnsUrl: `http://${host}:8055`,
    async stop() {
      for (const child of children) child.kill('SIGKILL');
      await Promise.all(exits);
      await rm(directory, { recursive: true });
    },
  };
}
