/** The interfaces and the nftables rules of a project's router and members. */
import { clientMark } from '../../model.ts';
import {
  backendsOf,
  hashOf,
  type LocalMember,
  type ProjectService,
  projectPrefixLength,
  projectResolver,
  projectSubnet,
  resolverPort,
  routerAddress,
} from './topology.ts';

/** The TUN device through which the gateway exchanges packets with other nodes. */
export const tunnelDevice = 'tun0';
/** The device of slirp4netns. */
export const egressDevice = 'tap0';
/**
 * The MTU in a project. Large packets reduce the gateway's work per byte, and never cross a physical
 * link.
 */
export const projectMtu = 16_000;

/** Whether a member cannot have the address, because the kernel, the router or slirp4netns uses it. */
export function isReservedAddress(address: string): boolean {
  return (
    address === routerAddress || /^(0|127|22[4-9]|2[3-5]\d|10\.0\.2|192\.0\.0)\./.test(address)
  );
}

/** The name of the router's end of a member's veth pair. */
export function memberDevice(address: string): string {
  // A name has at most 15 characters.
  if (address.startsWith('10.')) return `m${address.slice('10.'.length)}`;
  return `f${numberOf(address)}`;
}

/**
 * The commands of ip(8) for a member. Programs such as dnsmasq and gluetun admit only peers in the subnet of
 * `eth0`. The link has no such peers, so a more specific route leads each half of it through the router.
 */
export function interfaceCommands({
  address,
  addresses = [],
  prefix_length: fixedLength = 32,
}: LocalMember): string[] {
  const isFixed = addresses.length > 0;
  const halves = [
    ...halvesOf(routerAddress, projectPrefixLength),
    ...(isFixed ? halvesOf(address, fixedLength) : []),
  ];
  return [
    'link set dev lo up',
    `address add ${address}/${isFixed ? fixedLength : projectPrefixLength} broadcast + dev eth0`,
    'link set dev eth0 up',
    ...(isFixed ? [`route replace ${projectSubnet} dev eth0`] : []),
    ...['default', ...new Set(halves)].map(
      (target) => `route append ${target} via ${routerAddress}`,
    ),
  ];
}

function halvesOf(address: string, prefixLength: number): string[] {
  if (prefixLength === 32) return [];
  const size = 2 ** (32 - prefixLength);
  const first = numberOf(address) - (numberOf(address) % size);
  return [first, first + size / 2].map(
    (start) =>
      `${[24, 16, 8, 0].map((shift) => (start >>> shift) & 255).join('.')}/${prefixLength + 1}`,
  );
}

function numberOf(address: string): number {
  return address.split('.').reduce((sum, byte) => sum * 256 + Number(byte), 0);
}

/**
 * Renders a script for `nft -f` that replaces all rules in one transaction. It contains only addresses
 * that were computed here or match `FixedAddress`, and no other text from a spec.
 * @param locals The project's members on this node.
 */
export function renderRules(
  services: readonly ProjectService[],
  locals: readonly LocalMember[],
): string {
  const members = services.flatMap((service) => service.members);
  const all = members.map(({ address }) => address);
  const known = [...all, ...services.flatMap(addressesOf)];
  const remote = members.filter((member) => member.remote).map(({ address }) => address);
  const local = locals.map(({ address }) => address);
  const online = locals.filter(({ internal }) => !internal).map(({ address }) => address);
  const networks = [...new Set(services.flatMap((service) => service.networks))].map((name) =>
    services
      .filter((service) => service.networks.includes(name))
      .flatMap((service) => service.members.map(({ address }) => address)),
  );
  // A UDP flow keeps its translation for as long as it sends. Moving all flows to another conntrack
  // zone when the members change stops a flow from pointing at a member that has ended.
  const zone = 1 + (hashOf(all.toSorted().join()) % 65_535);
  return [
    'table ip muster',
    'delete table ip muster',
    'table ip muster {',
    ...chain('sources', 'filter hook prerouting priority -300', [
      `iifname "${egressDevice}" accept`,
      `ip daddr ${setOf(known)} meta l4proto udp ct zone set ${zone}`,
      `iifname "${tunnelDevice}" ip saddr ${setOf(remote)} ip daddr ${setOf(local)} accept`,
      ...local.map((address) => `iifname "${memberDevice(address)}" ip saddr ${address} accept`),
      'drop',
    ]),
    ...chain('services', 'nat hook prerouting priority -100', services.flatMap(balancingRule)),
    ...chain('forwarding', 'filter hook forward priority 0', [
      `iifname "${egressDevice}" ct state established,related accept`,
      `iifname "${egressDevice}" drop`,
      ...networks.map((one) => `ip saddr ${setOf(one)} ip daddr ${setOf(one)} accept`),
      `ip saddr ${setOf(online)} ip daddr != ${setOf(known)} oifname "${egressDevice}" accept`,
      'meta l4proto tcp reject with tcp reset',
      'reject',
    ]),
    ...chain('egress', 'nat hook postrouting priority 100', [
      `oifname "${egressDevice}" masquerade`,
    ]),
    ...chain('incoming', 'filter hook input priority 0', ['drop']),
    '}',
    '',
  ].join('\n');
}

/** The script for `nft -f` in the namespace of a member. */
export const memberRules = [
  'table ip muster {',
  ...chain(
    'resolver',
    'nat hook output priority -100',
    ['tcp', 'udp'].map(
      (protocol) =>
        `ip daddr ${projectResolver} ${protocol} dport 53 dnat to ${projectResolver}:${resolverPort}`,
    ),
  ),
  '}',
  '',
].join('\n');

/**
 * Marks the replies to a socket that has a client's address, so that `clientRoutes` keeps them in the
 * member's namespace. The member's own connections to that address are not affected.
 */
export const clientRules = [
  'table ip muster {',
  ...chain('clients', 'route hook output priority -150', [
    `meta mark ${clientMark} ct mark set ${clientMark}`,
    `ct mark ${clientMark} meta mark set ${clientMark}`,
  ]),
  '}',
  '',
].join('\n');

export const clientRoutes = [
  `route add local default dev lo table ${clientMark}`,
  `rule add priority 1 fwmark ${clientMark} table ${clientMark}`,
];

function addressesOf({ address, addresses = [] }: ProjectService): string[] {
  return [address, ...addresses];
}

function balancingRule(service: ProjectService): string[] {
  const targets = backendsOf(service).map(({ address }, index) => `${index} : ${address}`);
  if (targets.length === 0) return [];
  const choice = `numgen inc mod ${targets.length} map { ${targets.join(', ')} }`;
  return [`ip daddr ${setOf(addressesOf(service))} dnat to ${choice}`];
}

function chain(name: string, type: string, rules: readonly string[]): string[] {
  return [`chain ${name} {`, `type ${type};`, ...rules, '}'];
}

/** nft has no empty set, so 0.0.0.0 stands for one. The kernel routes no packet with that address. */
function setOf(addresses: readonly string[]): string {
  return `{ ${[...new Set(addresses)].join(', ') || '0.0.0.0'} }`;
}
