/** Applies `internal` and `ipam` of a network to its members, also if another project has defined it. */
import { isReservedAddress } from '../../../execution/network/projects/model/router-rules.ts';
import { projectSubnet } from '../../../execution/network/projects/model/topology.ts';
import { ipToBytes } from '../../../lib/ip-address.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { NetworkSettings } from '../../services/projects/model/project.ts';
import type { Value } from './loader/value.ts';
import type { Draft } from './translate/draft.ts';

/** Only the start of a larger range is used. */
const assignedMax = 4096;

export function readNetworkSettings(name: string, definition: Value): NetworkSettings {
  const pools = definition.get('ipam')?.get('config')?.items() ?? [];
  const subnets = pools.flatMap((pool) => pool.get('subnet')?.text() ?? []).filter(parseRange);
  const at = pools
    .map((pool) => pool.get('ip_range') ?? pool.get('subnet'))
    .find((one) => one?.text() && !one.text()?.includes(':'));
  const range = at?.text();
  if (range && addressesIn(range).next().done)
    at?.problem('expected an IPv4 range such as 172.20.0.0/24; 10.0.2.0/24 is reserved');
  return {
    name,
    isInternal: definition.get('internal')?.boolean() ?? false,
    ...(range && { range, subnets }),
  };
}

const numberOf = (address: string) =>
  ipToBytes(address)?.reduce((sum, byte) => sum * 256 + byte, 0);

function parseRange(range: string) {
  const [, base = '', length] = /^([\d.]+)\/(\d\d?)$/.exec(range) ?? [];
  const number = numberOf(base);
  const bits = Number(length);
  if (number === undefined || bits < 1 || bits > 32) return undefined;
  const size = 2 ** (32 - bits);
  return { first: number - (number % size), size, bits };
}

function subnetOf(address: string, networks: readonly NetworkSettings[]) {
  const number = numberOf(address) ?? -1;
  const found = networks
    .flatMap(({ subnets = [] }) => subnets.flatMap((one) => parseRange(one) ?? []))
    .find(({ first, size }) => first <= number && number < first + size);
  return found && { prefix_length: found.bits };
}

/** Omits the network and broadcast addresses, and the first one, which is Docker's gateway. */
function* addressesIn(range: string): Generator<string> {
  const { first = 0, size = 0 } = parseRange(range) ?? {};
  for (let offset = 2; offset < Math.min(size - 1, assignedMax); offset++) {
    const value = first + offset;
    const address = [24, 16, 8, 0].map((shift) => (value >>> shift) & 255).join('.');
    if (!isReservedAddress(address)) yield address;
  }
}

/**
 * Applications admit their peers by subnet, so a service without a fixed address gets one in the range of its
 * first network that has one. It keeps that address in later deployments.
 * @param settings By the key of the network in the file.
 * @param stored The services in the project's router.
 */
export function applyNetworkSettings(
  drafts: ReadonlyMap<string, Draft>,
  settings: ReadonlyMap<string, NetworkSettings>,
  stored: readonly Pick<ServiceRecord, 'name' | 'spec'>[],
): void {
  const addressesOf = ({ spec }: Pick<Draft, 'spec'>) => spec.project_network?.addresses ?? [];
  const taken = new Set([...drafts.values()].flatMap(addressesOf));
  const holders = new Map(stored.flatMap((one) => addressesOf(one).map((it) => [it, one.name])));
  for (const draft of drafts.values()) {
    const { at, name, spec } = draft;
    if (spec.project_network === undefined) continue;
    const { networks, share } = spec.project_network;
    const joined = networks
      .flatMap((key) => settings.get(key) ?? [])
      .filter(({ isInternal, range }) => isInternal || range);
    if (joined.length > 0) draft.networks = joined;
    const isOffline =
      share === undefined
        ? networks.every((key) => settings.get(key)?.isInternal)
        : drafts.get(share)?.spec.network === false;
    if (isOffline) {
      spec.network = false;
      spec.project_network = { ...spec.project_network, internal: true };
    }
    const [range, second] = joined.flatMap((one) => one.range ?? []);
    if (range === undefined) continue;
    if (second)
      at.note('the service has one interface, so it connects from the same address in all subnets');
    const [fixed] = addressesOf(draft);
    if (fixed !== undefined) {
      spec.project_network = { ...spec.project_network, ...subnetOf(fixed, joined) };
      continue;
    }
    const free = [...addressesIn(range)].filter((one) => !taken.has(one));
    const address =
      free.find((one) => holders.get(one) === name) ?? free.find((one) => !holders.has(one));
    const isSingle = draft.replicas === 1 && !draft.isStartFirst;
    if (!isSingle) at.note(`its replicas connect from ${projectSubnet}, and not from ${range}`);
    else if (address === undefined)
      at.problem(`${range} has no free address: choose a larger subnet`);
    else taken.add(address);
    spec.project_network = {
      ...spec.project_network,
      addresses: isSingle && address ? [address] : [],
      ...(isSingle && address && subnetOf(address, joined)),
    };
  }
}
