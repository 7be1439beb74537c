/** Translates ports, networks and host names. */

import { FixedAddress } from '../../../../domain/runtimes/project-network.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { findViolation } from '../../../../lib/validate.ts';
import { portRange } from '../loader/normalise.ts';
import type { Value } from '../loader/value.ts';
import type { Draft, KeyReader, Scope } from './draft.ts';

type Port = NonNullable<TaskSpec['ports']>[string];

function addPort({ spec }: Draft, port: Port & { readonly number: number }): void {
  const base = `${port.protocol ?? 'port'}_${port.number}`;
  spec.ports ??= {};
  let name = base;
  for (let count = 2; Object.hasOwn(spec.ports, name); count++) name = `${base}_${count}`;
  spec.ports[name] = port;
}

const usesHostNetwork = ({ at }: Draft) => at.get('network_mode')?.data === 'host';

export const readPorts: KeyReader = (value, draft) => {
  if (usesHostNetwork(draft)) {
    return value.note(
      'ports are not mapped on the host network; the service listens on the node itself',
    );
  }
  const known = new Set<string>();
  for (const item of value.items()) {
    const fields = item.fields(
      'target',
      'published',
      'host_ip',
      'protocol',
      'mode',
      'name',
      'app_protocol',
    );
    const number = (fields.target ?? item.part(null)).integer(1, 65_535);
    const protocol = fields.protocol?.choice('tcp', 'udp');
    fields.mode?.choice('host', 'ingress');
    const range = fields.published?.text()?.replace(/^0$/, '') ?? '';
    const [publish, second] = portRange(range);
    if (range !== '' && publish === undefined)
      fields.published?.problem('expected a port or a range');
    if (second !== undefined) item.note(`the first port of the range, ${publish}, is published`);
    if (number === undefined) continue;
    const address = fields.host_ip?.text()?.replace(/^(0\.0\.0\.0|::)$/, '') ?? '';
    const isPrivate = publish === undefined && (address !== '' || protocol === 'udp');
    if (publish === undefined) {
      item.note(
        `no host port is chosen for port ${number}; to publish it, write HOST_PORT:${number}`,
      );
    }
    const port = {
      number,
      ...(protocol === 'udp' && { protocol }),
      ...(publish !== undefined && {
        publish,
        ...(address !== '' && { publish_address: address }),
      }),
      ...(isPrivate && { private: true }),
    };
    // `0.0.0.0:80:80` and `[::]:80:80` describe the same port.
    const id = JSON.stringify(port);
    if (!known.has(id)) addPort(draft, port);
    known.add(id);
  }
};

/** Members of a project reach every port anyway. A private port also works with `muster forward`. */
export const readExpose: KeyReader = (value, draft) => {
  for (const item of value.items()) {
    const [range = '', protocol = 'tcp'] = (item.text() ?? '').split('/');
    const numbers = portRange(range.slice(range.lastIndexOf(':') + 1));
    const [number] = numbers;
    if (number === undefined)
      item.note('this is not a port; services reach each other on all ports anyway');
    if (number === undefined || numbers.length > 1 || protocol !== 'tcp' || usesHostNetwork(draft))
      continue;
    const isListed = Object.values(draft.spec.ports ?? {}).some((port) => port.number === number);
    if (!isListed) addPort(draft, { number, private: true });
  }
};

const httpsPorts = new Set([443, 8443, 9443]);
/** Ports of well-known protocols other than HTTP and HTTPS. */
const otherProtocols = new Set([
  21, 22, 25, 53, 110, 143, 389, 445, 465, 587, 636, 853, 993, 995, 1433, 1883, 1935, 2222, 3306,
  5432, 5672, 6379, 6881, 8554, 9092, 11_211, 22_000, 25_565, 27_017,
]);

export const isOtherProtocol = (port: number): boolean => otherProtocols.has(port);

/** Puts the port that serves the service's URL first: `x-muster.port`, `labelled`, or the likeliest one. */
export function orderPorts(draft: Draft, labelled: number | undefined): void {
  const chosen = draft.at.get('x-muster')?.get('port')?.integer(1, 65_535) ?? labelled;
  const isChosen = (port: Port) => port.number === chosen && port.protocol === undefined;
  const rank = (port: Port) =>
    port.private || port.publish_address || port.protocol
      ? 4
      : isChosen(port)
        ? 0
        : isOtherProtocol(port.number ?? 0)
          ? 3
          : httpsPorts.has(port.number ?? 0)
            ? 2
            : 1;
  const listed = Object.entries(draft.spec.ports ?? {}).filter(
    ([, port]) => !(isChosen(port) && port.private),
  );
  if (chosen !== undefined && !listed.some(([, port]) => rank(port) === 0))
    listed.push(['http', { number: chosen }]);
  if (listed.length > 0)
    draft.spec.ports = Object.fromEntries(listed.toSorted(([, a], [, b]) => rank(a) - rank(b)));
}

/** Returns whether the network is internal. */
function readNetwork(key: string, at: Value, { project }: Scope): boolean {
  const definition = project.root.get('networks')?.entries().get(key);
  if (definition === undefined) {
    if (key !== 'default') at.problem(`"${key}" is not defined in the top-level networks`);
    return false;
  }
  const fields = definition.fields(
    ...([
      'name',
      'external',
      'internal',
      'driver',
      'driver_opts',
      'ipam',
      'attachable',
      'labels',
    ] as const),
    ...(['enable_ipv4', 'enable_ipv6'] as const),
  );
  const driver = fields.driver?.text() ?? 'bridge';
  if (driver !== 'bridge' && driver !== 'overlay') {
    fields.driver?.problem(
      `the ${driver} driver is not supported: publish ports, or use network_mode: host`,
    );
  }
  fields.driver_opts?.note('driver options are not applied');
  fields.labels?.note('labels of networks are not stored');
  if (fields.enable_ipv6?.boolean()) fields.enable_ipv6.note('the network has only IPv4');
  if (fields.enable_ipv4?.boolean() === false) fields.enable_ipv4.problem('a network needs IPv4');
  return fields.internal?.boolean() ?? false;
}

/** Applies `network_mode`, `networks` and the keys that name the service. */
export function joinNetworks(draft: Draft, scope: Scope): void {
  const { at, key, spec } = draft;
  const modeAt = at.get('network_mode');
  const mode = modeAt?.text();
  const listed = at.get('networks');
  if (modeAt && listed && listed.entries().size > 0)
    modeAt.problem('remove network_mode or networks');
  if (mode === 'host') spec.host_network = true;
  if (mode === 'none') spec.network = false;
  if (mode === 'host' || mode === 'none') return;
  const share = /^service:(.+)/.exec(mode ?? '')?.[1];
  if (mode !== undefined && share === undefined && mode !== 'bridge' && mode !== 'default') {
    modeAt?.problem(
      'expected host, none, bridge or service:NAME; only a service of this project can share its network',
    );
  }
  const attachments = listed?.entries().size
    ? listed.entries()
    : new Map([['default', at.part(null)]]);
  const names = [key, at.get('container_name')?.text(), at.get('hostname')?.text()];
  const addresses: string[] = [];
  const internal = [...attachments].map(([network, attachment]) => {
    const { aliases, ipv4_address, ipv6_address, ...others } = attachment.fields(
      ...(['aliases', 'ipv4_address', 'ipv6_address', 'link_local_ips', 'mac_address'] as const),
      ...(['priority', 'gw_priority', 'driver_opts', 'interface_name'] as const),
    );
    names.push(...(aliases?.texts() ?? []));
    if (aliases && attachments.size > 1)
      aliases.note('an alias is valid on all networks of the service');
    const address = ipv4_address?.text();
    if (address && findViolation(FixedAddress, address))
      ipv4_address?.problem('expected an IPv4 address');
    else if (address) addresses.push(address);
    if (addresses.length > 1)
      ipv4_address?.note(
        `this address leads to the service, but its interface has only ${addresses[0]}`,
      );
    if (ipv6_address?.text()) {
      if (address) ipv6_address.note('not assigned: the network has only IPv4');
      else
        ipv6_address.problem(
          'the network has only IPv4: set ipv4_address, or use the service’s name',
        );
    }
    for (const other of Object.values(others))
      other.note('not applied: Muster configures the interfaces');
    return readNetwork(network, attachment, scope);
  });
  for (const other of scope.project.services.values()) {
    for (const link of other.get('links')?.texts() ?? []) {
      const [target, alias] = link.split(':');
      if (target === key) names.push(alias);
    }
  }
  const isInternal =
    share === undefined ? internal.every(Boolean) : scope.drafts.get(share)?.spec.network === false;
  spec.network = !isInternal;
  spec.project_network = {
    project: scope.project.name,
    names: [...new Set(names.flatMap((name) => name || []))],
    networks: share === undefined ? [...attachments.keys()] : [],
    ...(addresses.length > 0 && { addresses }),
    ...(isInternal && { internal: true }),
    ...(share !== undefined && { share }),
  };
}
