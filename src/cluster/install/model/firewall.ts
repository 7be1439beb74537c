/** Builds the ufw and firewalld commands that open a node's ports to its local networks. */
import type { Command, Reversible } from '../../../lib/command-text.ts';
import { ipToBytes, ipToText, isLoopback } from '../../../lib/ip-address.ts';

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
  const bytes = ipToBytes(address);
  const bits = Number(length);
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

/** What the owner approved in `muster setup`. */
export interface FirewallConsent {
  /** The data directory of the node that may change the firewall. */
  readonly home: string;
  readonly firewall: 'ufw' | 'firewalld';
  readonly networks: readonly ApprovedNetwork[];
  /** The node's own ports, such as `7443/tcp`, which the setup has opened. */
  readonly ports: readonly string[];
}

export const consentPath = '/etc/muster-firewall.json';
/** The `UndoScript` of the rules that the node has added. */
export const openedPortsPath = '/etc/muster-firewall.undo';

/** Withdraws the consent, and closes the ports that a node has left open. */
export const withdrawConsent: Command = [
  'sh',
  '-c',
  `rm -f ${consentPath}; [ ! -e ${openedPortsPath} ] || sh ${openedPortsPath}; rm -f ${openedPortsPath}`,
];

export interface ApprovedNetwork {
  readonly subnet: string;
  /** The zone of its interface. Only firewalld has zones. */
  readonly zone?: string;
}

/** A socket of the gateway on a published port. */
export interface Listener {
  readonly port: number;
  readonly protocol: 'tcp' | 'udp';
  readonly address: string;
}

/**
 * Returns the rules for the published ports. A rule covers only the address of its listener, because another
 * program may have the same port on another address.
 */
export function publishingRules(
  { firewall, networks, ports: open }: FirewallConsent,
  listeners: readonly Listener[],
): readonly Reversible[] {
  const closed = listeners.filter(
    ({ port, protocol, address }) => !isLoopback(address) && !open.includes(`${port}/${protocol}`),
  );
  return [...Map.groupBy(closed, ({ address }) => address)].flatMap(([address, group]) => {
    const destination = address === '::' || address === '0.0.0.0' ? undefined : address;
    const ranges = rangesOf(group);
    return networks
      .filter(({ subnet }) => address === '::' || subnet.includes(':') === address.includes(':'))
      .flatMap((network) =>
        ranges.flatMap((range) => rulesFor[firewall](network, [range], destination)),
      );
  });
}

/** Merges consecutive ports, as in `6881-6889/udp`, because each rule takes a slow command. */
function rangesOf(listeners: readonly Listener[]): string[] {
  return [...Map.groupBy(listeners, ({ protocol }) => protocol)].flatMap(([protocol, group]) => {
    const ports = new Set(group.map(({ port }) => port));
    return [...ports]
      .filter((port) => !ports.has(port - 1))
      .map((first) => {
        let last = first;
        while (ports.has(last + 1)) last++;
        return `${first}${last > first ? `-${last}` : ''}/${protocol}`;
      });
  });
}

/** Each function takes ports such as `7443/tcp` or `6881-6889/udp`. */
export const rulesFor = { ufw: ufwRules, firewalld: firewalldRules };

/** ufw deletes a rule only if its comment matches too. */
const ufwComment = ['comment', 'Muster'];

function ufwRules(
  { subnet }: ApprovedNetwork,
  ports: readonly string[],
  destination = 'any',
): readonly Reversible[] {
  return [...Map.groupBy(ports, (port) => port.slice(-3))].map(([protocol, group]) => {
    const list = group.map((port) => port.slice(0, -4).replace('-', ':')).join();
    const traffic = ['from', subnet, 'to', destination, 'port', list, 'proto', protocol];
    const rule = ['allow', ...traffic, ...ufwComment];
    return { apply: ['ufw', ...rule], undo: ['ufw', 'delete', ...rule] };
  });
}

/**
 * Whether the owner has a rule for exactly the same traffic. ufw would replace that rule, even a denial.
 * @param added The output of `ufw show added`.
 */
export function replacesOwnersRule({ apply }: Reversible, added: string): boolean {
  const traffic = apply.slice(apply.indexOf('from'), -ufwComment.length).join(' ');
  return added.split('\n').some((line) => {
    const [, matched, comment] = /^ufw \w+ (?:log\S* )?(.+?)(?: comment '(.*)')?$/.exec(line) ?? [];
    return matched === traffic && comment !== ufwComment[1];
  });
}

/**
 * Changes the running and the permanent configuration, because a reload would discard other programs' rules.
 * The priority lets the owner's rules take precedence, and distinguishes these rules from them.
 */
function firewalldRules(
  { subnet, zone }: ApprovedNetwork,
  ports: readonly string[],
  destination?: string,
): readonly Reversible[] {
  const family = subnet.includes(':') ? 'ipv6' : 'ipv4';
  const target = destination === undefined ? '' : ` destination address="${destination}"`;
  const rules = ports.map((text) => {
    const [port, protocol] = text.split('/');
    return `rule priority="7443" family="${family}" source address="${subnet}"${target} port port="${port}" protocol="${protocol}" accept`;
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

/** Matches the traffic of a rule, both in a command and in the firewall's list of rules. */
const trafficPatterns = {
  ufw: /from (\S+) to (?:any|(\S+)) port (\S+) proto (\w+)/g,
  firewalld:
    /source address="(\S+)"(?: destination address="(\S+)")? port port="(\S+)" protocol="(\w+)"/g,
};

/**
 * Returns the traffic that Muster has opened but that has no rule, such as `7443/tcp from 10.0.0.0/24`.
 * A rule of the owner for the same traffic counts, because it takes precedence.
 * @param opened The lines of the script at `openedPortsPath`.
 * @param listed The output of `ufw show added` or `firewall-cmd --list-rich-rules`.
 */
export function missingRules(
  { firewall, networks, ports }: FirewallConsent,
  opened: readonly string[],
  listed: string,
): readonly string[] {
  // Compare single ports, because ufw reorders the ports of a rule.
  const trafficOf = (text: string) =>
    new Set(
      text
        .matchAll(trafficPatterns[firewall])
        .flatMap(([, from, to, list = '', protocol]) =>
          list.split(',').map((port) => `${port}/${protocol} from ${from}${to ? ` to ${to}` : ''}`),
        ),
    );
  const own = networks.flatMap((network) => rulesFor[firewall](network, ports));
  const expected = [...own.map(({ apply }) => apply.join(' ')), ...opened].join('\n');
  return [...trafficOf(expected).difference(trafficOf(listed))];
}
