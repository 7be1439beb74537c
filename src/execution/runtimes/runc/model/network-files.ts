/** Applies container settings to /etc/resolv.conf. */
import type { ContainerOptions } from '../../../../domain/runtimes/container-options.ts';

/** Each of `dns`, `dns_search` and `dns_options` replaces the corresponding lines, as in Docker. */
export function resolverText(
  base: string,
  { dns, dns_search, dns_options }: ContainerOptions,
): string {
  const replaced = [
    ...(dns?.length ? ['nameserver'] : []),
    ...(dns_search?.length ? ['search', 'domain'] : []),
    ...(dns_options?.length ? ['options'] : []),
  ];
  const kept = base
    .split('\n')
    .filter((line) => line !== '' && !replaced.includes(line.trim().split(/\s/)[0]));
  const domains = dns_search?.filter((domain) => domain !== '.') ?? [];
  return [
    ...kept,
    ...(dns ?? []).map((address) => `nameserver ${address}`),
    ...(domains.length > 0 ? [`search ${domains.join(' ')}`] : []),
    ...(dns_options?.length ? [`options ${dns_options.join(' ')}`] : []),
    '',
  ].join('\n');
}
