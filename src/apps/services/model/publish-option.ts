/** Parses the published ports of `--publish` and of the console's form. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { canonicalAddress } from '../../../lib/ip-address.ts';

type Ports = NonNullable<TaskSpec['ports']>;
type Port = Ports[string];

const pattern =
  /^(?:(?:\[(?<ipv6>[^\]]+)\]|(?<ipv4>\d+\.[\d.]+)):)?(?<ports>[\d-]+)(?::(?<targets>[\d-]+))?(?:[:/](?<protocol>tcp|udp))?$/;

/**
 * Applies options of the form `[ADDRESS:]PORT[:TARGET][/PROTOCOL]`, where ports may be ranges. A single
 * TCP port without a target forwards to the declared port with that number, or else to the first
 * unpublished one.
 */
export function withPublishedPorts(declared: Ports = {}, texts: readonly string[]): Ports {
  const ports = { ...declared };
  for (const { target, ...published } of texts.flatMap(parse)) {
    const number = target ?? published.publish;
    const free = Object.keys(declared).filter(
      (name) => published.protocol === undefined && ports[name]?.publish === undefined,
    );
    const name =
      free.find((one) => declared[one]?.number === number) ??
      (target === undefined ? free[0] : undefined);
    if (name !== undefined) ports[name] = { ...ports[name], ...published };
    else ports[unusedName(ports, published)] = { number, ...published };
  }
  return ports;
}

/** Formats the published ports as values of `--publish`. */
export function publishedPortTexts(ports: Ports = {}): string[] {
  return Object.values(ports).flatMap(({ publish, publish_address: address, number, protocol }) => {
    if (publish === undefined) return [];
    const host = address?.includes(':') ? `[${address}]` : address;
    return [host, publish, number].filter(Boolean).join(':') + (protocol === 'udp' ? '/udp' : '');
  });
}

function unusedName(ports: Ports, { publish, protocol }: Port): string {
  const base = `${protocol ?? 'port'}_${publish}`;
  let name = base;
  for (let count = 2; Object.hasOwn(ports, name); count++) name = `${base}_${count}`;
  return name;
}

function parse(text: string): (Port & { publish: number; target: number | undefined })[] {
  const { ipv4, ipv6, ports = '', targets, protocol } = pattern.exec(text)?.groups ?? {};
  const address = ipv4 ?? ipv6;
  const published = rangeOf(ports);
  const targeted = targets === undefined ? published : rangeOf(targets);
  const isValidAddress = address === undefined || canonicalAddress(address) !== undefined;
  if (published.length === 0 || targeted.length !== published.length || !isValidAddress) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `invalid published port ${JSON.stringify(text.slice(0, 80))}`,
      {
        suggestion: `use a form such as 5432, 8080:80, 127.0.0.1:8080:80, 53/udp or 7000-7009/udp, with at most ${taskLimits.portsPerTaskMax} ports`,
      },
    );
  }
  return published.map((publish, index) => ({
    publish,
    target: targets === undefined && published.length === 1 ? undefined : targeted[index],
    ...(protocol === 'udp' && { protocol }),
    ...(address !== undefined && { publish_address: address }),
  }));
}

/** Returns the ports of `PORT` or `FIRST-LAST`, or an empty list if the text is invalid. */
function rangeOf(text: string): number[] {
  const [, firstText, lastText = firstText] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? [];
  const first = Number(firstText);
  const last = Number(lastText);
  const length = last - first + 1;
  const isValid = first >= 1 && last <= 65_535 && length <= taskLimits.portsPerTaskMax;
  return isValid ? Array.from({ length }, (_, index) => first + index) : [];
}
