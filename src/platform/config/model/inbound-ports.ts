/** The table of ports that other machines connect to, for the documentation, `setup` and `doctor`. */
import type { Config } from './config.ts';

interface PortUse {
  readonly purpose: string;
  readonly clients: string;
  /** Names a listener that starts on demand. `doctor` checks that peers do not filter its ports. */
  readonly probe?: string | undefined;
  /** For example, `7443/tcp`. Empty if the listener is disabled or has a random port. */
  readonly ports: readonly string[];
}

export function portTable(config: Config): readonly PortUse[] {
  const configured = (
    name: 'https' | 'link' | 'gossip' | 'beacon' | 'gateway' | 'memory',
    ...automatic: number[]
  ) => {
    const { text } = config[`ports.${name}`];
    return text === null ? automatic : [Number(text)].filter((port) => port > 0);
  };
  const tcp = (ports: number[]) => ports.map((port) => `${port}/tcp`);
  const udp = (ports: number[]) => ports.map((port) => `${port}/udp`);
  const gossip = configured('gossip');
  const gateway = configured('gateway', 443, 8443);
  const rows = [
    [tcp(configured('https')), 'Console and REST API', 'Users and nodes'],
    [tcp(configured('link')), 'Control links (controller only)', 'Nodes'],
    [[...tcp(gossip), ...udp(gossip)], 'Gossip', 'Nodes'],
    [
      udp(configured('beacon').flatMap((port) => [port, port + 1])),
      'Beacons (multicast and unicast)',
      'Nodes and joining machines',
    ],
    [
      tcp(gateway),
      'Gateway; 8443 is used if 443 is unavailable. Until a service exists, 443 redirects to the console.',
      'Nodes and clients of services',
      'gateway',
    ],
    [tcp(gateway.includes(443) ? [80] : []), 'Redirect to HTTPS', 'Clients of services'],
    [udp([5353]), 'Multicast DNS for `NAME.local`', 'The LAN'],
    [
      tcp(configured('memory', 9999)),
      'Remote memory',
      'Nodes and remote memory clients',
      'remote memory',
    ],
  ] as const;
  return rows.map(([ports, purpose, clients, probe]) => ({ ports, purpose, clients, probe }));
}

export function inboundPorts(config: Config): readonly string[] {
  return [...new Set(portTable(config).flatMap(({ ports }) => ports))];
}
