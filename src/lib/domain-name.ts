/** Validation of public and private DNS names. */

const label = '[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?';
const domainName = new RegExp(`^(?:${label}\\.)+(?![0-9]+$)${label}$`);

/** Whether `text` is a host name in lower case, with at least two labels and no trailing dot. */
export function isDomainName(text: string): boolean {
  return text.length <= 253 && domainName.test(text);
}

/**
 * Domains that always refer to the local network: mDNS (RFC 6762), home networks (RFC 8375) and the
 * common router default. Permitting all of them lets a cluster move to another network with its CA.
 */
export const homeDomains: readonly string[] = ['local', 'home.arpa', 'lan'];

/**
 * The home domains plus `internal`. Companies and clouds also use `internal`, so a cluster CA may
 * sign only for its own subdomain of it.
 */
const privateDomains = [...homeDomains, 'internal'];

const domainPattern =
  /^(?=.{1,189}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$/;

/** Returns true for a private-use domain, which has no meaning on the internet. */
export function isPrivateDomain(domain: string): boolean {
  return domainPattern.test(domain) && privateDomains.some((end) => isWithin(domain, end));
}

export function isWithin(name: string, domain: string): boolean {
  return name === domain || name.endsWith(`.${domain}`);
}
