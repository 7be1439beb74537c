/** Validation of names in the public DNS. */

const label = '[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?';
const domainName = new RegExp(`^(?:${label}\\.)+(?![0-9]+$)${label}$`);

/** Whether `text` is a host name in lower case, with at least two labels and no trailing dot. */
export function isDomainName(text: string): boolean {
  return text.length <= 253 && domainName.test(text);
}
