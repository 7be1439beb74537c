/** Builds the ufw and firewalld commands that open a node's ports to its local networks. */
import { ipToBytes, ipToText } from '../../../lib/ip-address.ts';

export type Command = readonly [program: string, ...args: string[]];

export interface Reversible {
  readonly apply: Command;
  readonly undo: Command;
}

/** The interfaces that lead to the machine's own containers and virtual machines. */
const guestInterfaces = /^(docker|br-[\da-f]{12}|veth|virbr|podman|cni|lx[cd]br|flannel)/;
/** RFC 1918 and RFC 4193. On a public subnet, the neighbours are other customers of the provider. */
const privateRanges = [
  [/^10\./, 8],
  [/^172\.(1[6-9]|2\d|3[01])\./, 12],
  [/^192\.168\./, 16],
  [/^f[cd][\da-f]{2}:/, 8],
] as const;

/** Returns the subnet of an address such as `10.0.0.2/24`, if it is a private network of other machines. */
export function localNetwork(interfaceName: string, cidr: string): string | undefined {
  const [address = '', length] = cidr.split('/');
  const [bytes, bits] = [ipToBytes(address), Number(length)];
  const isPrivate = privateRanges.some(
    ([range, bitsMin]) => range.test(address) && bits >= bitsMin,
  );
  if (!bytes || !isPrivate || bits === bytes.length * 8 || guestInterfaces.test(interfaceName))
    return undefined;
  const masked = bytes.map(
    (byte, at) => byte & (0xff00 >> Math.min(8, Math.max(0, bits - 8 * at))),
  );
  return `${ipToText(masked)}/${bits}`;
}

/** @param ports For example, `7443/tcp`. */
export function ufwRules(network: string, ports: readonly string[]): readonly Reversible[] {
  return [...Map.groupBy(ports, (port) => port.slice(-3))].map(([protocol, group]) => {
    const list = group.map((port) => Number.parseInt(port, 10)).join();
    const rule = ['allow', 'from', network, 'to', 'any', 'port', list, 'proto', protocol];
    return { apply: ['ufw', ...rule, 'comment', 'Muster'], undo: ['ufw', 'delete', ...rule] };
  });
}

/**
 * Changes the running and the permanent configuration, because a reload would discard other programs' rules.
 * The priority lets the owner's rules take precedence, and distinguishes these rules from them.
 */
export function firewalldRules(
  network: string,
  ports: readonly string[],
  zone: string,
): readonly Reversible[] {
  const family = network.includes(':') ? 'ipv6' : 'ipv4';
  const rules = ports.map((text) => {
    const [port, protocol] = text.split('/');
    return `rule priority="7443" family="${family}" source address="${network}" port port="${port}" protocol="${protocol}" accept`;
  });
  return [[], ['--permanent']].map((scope) => {
    const command = (verb: string): Command => [
      'firewall-cmd',
      ...scope,
      `--zone=${zone}`,
      ...rules.map((rule) => `--${verb}-rich-rule=${rule}`),
    ];
    return { apply: command('add'), undo: command('remove') };
  });
}
