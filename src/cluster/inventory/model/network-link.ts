import { amountOf, nameOf } from './text-fields.ts';

/** Negotiated speed in Mbit/s of `/sys/class/net/X/speed`; undefined when it is down or has none. */
export function parseLinkSpeed(text: string | undefined): number | undefined {
  const speed = amountOf(text);
  // Unknown is -1, and 4294967295 with some drivers.
  return speed === undefined || speed === 0 || speed > 10_000_000 ? undefined : speed;
}

/**
 * The fastest mode that `ethtool X` prints as supported, Mbit/s. Of the three lists it prints, only the
 * first is about this side of the cable.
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
  /** It has a `device`: it is a piece of hardware. */
  readonly hasDevice: boolean;
  /** Bridge, tunnel and such are told by the text of `uevent`: `DEVTYPE=bridge`. */
  readonly uevent: string;
}

/** `ethernet`, `wireless`, or what the kernel calls it: `bridge`, `vlan`, `wireguard`; else `virtual`. */
export function interfaceKind({ isWireless, hasDevice, uevent }: InterfaceFacts): string {
  const type = nameOf(/^DEVTYPE=(.+)$/m.exec(uevent)?.[1]);
  if (isWireless || type === 'wlan') return 'wireless';
  if (type !== undefined) return type.slice(0, 16);
  return hasDevice ? 'ethernet' : 'virtual';
}

/** The interface of the default route with the lowest metric, of `/proc/net/route`. */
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

/** A link's speed as people say it: `100M`, `1G`, `2.5G`; `?` when it is not known. */
export function speedLabel(mbps: number | undefined): string {
  if (mbps === undefined || mbps <= 0) return '?';
  return mbps < 1000 ? `${mbps}M` : `${mbps / 1000}G`;
}
