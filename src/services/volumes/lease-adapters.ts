/** Stores the writer leases of a node, and probes the machine of a source. */
import { connect, isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { SavedLeases } from './model/writer-leases.ts';
import type { ProbeResult, WriterLeaseAdapters } from './ports.ts';

const probeTimeoutMs = 1500;

export function writerLeaseAdapters(home: string, clusterId: string): WriterLeaseAdapters {
  const path = join(home, 'services', `leases-${clusterId}.json`);
  return {
    leaseFile: {
      async read() {
        const saved: unknown = JSON.parse((await readPrivateFile(path)) ?? 'null');
        return matches(SavedLeases, saved) ? saved : null;
      },
      write: (saved) => writePrivateFile(path, JSON.stringify(saved)),
    },
    async probeHosts(hosts, port) {
      // Both machines may have had an address, such as that of a container bridge or the virtual IP.
      const own = Object.values(networkInterfaces()).flatMap((all = []) =>
        all.map((it) => it.address),
      );
      const others = hosts.filter((host) => isIP(host) !== 0 && !own.includes(host));
      const results = await Promise.all(others.map((host) => probe(host, port)));
      return (['accepted', 'refused'] as const).find((it) => results.includes(it)) ?? 'unanswered';
    },
  };
}

function probe(host: string, port: number): Promise<ProbeResult> {
  const socket = connect({ host, port, timeout: probeTimeoutMs });
  return new Promise<ProbeResult>((resolve) => {
    socket.on('connect', () => resolve('accepted')).on('timeout', () => resolve('unanswered'));
    socket.on('error', ({ code }: NodeJS.ErrnoException) =>
      resolve(code === 'ECONNREFUSED' ? 'refused' : 'unanswered'),
    );
  }).finally(() => socket.destroy());
}
