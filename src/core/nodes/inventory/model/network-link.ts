/** Parses network interface information: link speed, interface kind and the default route. */
import { amountOf, nameOf } from '../../../../lib/text-fields.ts';

/** Parses `/sys/class/net/X/speed` into Mbit/s. Undefined if the link is down or has no speed. */
export function parseLinkSpeed(text: string | undefined): number | undefined {
  const speed = amountOf(text);
  // An unknown speed is reported as -1, or as 4294967295 by some drivers.
  return speed === undefined || speed === 0 || speed > 10_000_000 ? undefined : speed;
}

/**
 * Returns the fastest supported link mode in the output of `ethtool X`, in Mbit/s. The output has
 * three lists of link modes, and only the first describes the local hardware's capabilities.
 */
export function parseEthtoolMaxSpeed(output: string): number | undefined {
  const start = output.indexOf('Supported link modes:');
  if (start < 0) return undefined;
  const rest = output.slice(start);
  const end = rest.search(/\n\t(?!\s)(?!Supported link modes)/);
  const speeds = [...rest.slice(0, end < 0 ? undefined : end).matchAll(/(\d{2,7})base/g)].map(
    ([, digits]) => Number(digits),
  );
  return speeds.length === 0 ? undefined : Math.max(...speeds);
}

export interface InterfaceFacts {
  readonly name: string;
  /** `/sys/class/net/X/wireless` exists. */
  readonly isWireless: boolean;
  /** True if it has a `device` entry, which means that it is a physical interface. */
  readonly hasDevice: boolean;
  /** Contents of `uevent`, which identifies bridges, tunnels and so on, as in `DEVTYPE=bridge`. */
  readonly uevent: string;
}

/**
 * Returns `ethernet`, `wireless`, the kernel's device type (`bridge`, `vlan`, `wireguard`) or
 * `virtual`.
 */
export function interfaceKind({ isWireless, hasDevice, uevent }: InterfaceFacts): string {
  const type = nameOf(/^DEVTYPE=(.+)$/m.exec(uevent)?.[1]);
  if (isWireless || type === 'wlan') return 'wireless';
  if (type !== undefined) return type.slice(0, 16);
  return hasDevice ? 'ethernet' : 'virtual';
}

/** Returns the interface of the default route with the lowest metric in `/proc/net/route`. */
export function parseDefaultInterface(routes: string): string | undefined {
  let best: { readonly name: string; readonly metric: number } | undefined;
  for (const line of routes.split('\n')) {
    const [name, destination, , , , , metricText, mask] = line.trim().split(/\s+/);
    const metric = amountOf(metricText);
    if (name === undefined || metric === undefined) continue;
    if (destination !== '00000000' || mask !== '00000000') continue;
    if (best === undefined || metric < best.metric) best = { name, metric };
  }
  return best?.name;
}

/** Formats a link speed as `100M`, `1G` or `2.5G`, or `?` if it is unknown. */
export function speedLabel(mbps: number | undefined): string {
  if (mbps === undefined || mbps <= 0) return '?';
  return mbps < 1000 ? `${mbps}M` : `${mbps / 1000}G`;
}
