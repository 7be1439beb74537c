/** A web server in 10.0.2.0/24, the range that slirp4netns and QEMU hide by default. */
import { until } from '../../support/until.ts';
import type { Machine } from './machine.ts';

/** The addresses that they use themselves, and one that they do not. */
const addresses = ['10.0.2.2', '10.0.2.3', '10.0.2.15', '10.0.2.100', '10.0.2.9'];

/** Gives the machine these addresses. `script` prints `expected` where it can reach all of them. */
export async function serveOnSlirpRange(machine: Machine) {
  for (const address of addresses)
    await machine.expect('ip', 'address', 'add', `${address}/24`, 'dev', 'eth0');
  const server = machine.start('python3', ['-m', 'http.server', '8099'], { isLongRunning: true });
  await until('the server listens', () => machine.expect('curl', '-f', '10.0.2.9:8099'));
  return {
    script: `for host in ${addresses.join(' ')}; do busybox wget -qO /dev/null http://$host:8099/ && echo $host; done`,
    expected: `${addresses.join('\n')}\n`,
    async [Symbol.asyncDispose]() {
      server.signal('SIGKILL');
      await server.ended;
    },
  };
}
