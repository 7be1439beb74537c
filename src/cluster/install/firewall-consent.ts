/** The file with which `muster setup` allows a node to open its published ports. Only root writes it. */
import { chmod, readFile, rename, writeFile } from 'node:fs/promises';
import { consentPath, type FirewallConsent } from './model/firewall.ts';

/** Resolves with null unless the node with this data directory has the consent. */
export async function readConsent(home: string): Promise<FirewallConsent | null> {
  try {
    // Only `writeConsent` creates the file.
    const consent = JSON.parse(await readFile(consentPath, 'utf8')) as FirewallConsent;
    return consent.home === home ? consent : null;
  } catch {
    return null;
  }
}

export async function writeConsent(consent: FirewallConsent): Promise<void> {
  const staging = `${consentPath}.new`;
  await writeFile(staging, `${JSON.stringify(consent, null, 2)}\n`, { mode: 0o600, flush: true });
  await chmod(staging, 0o644);
  await rename(staging, consentPath);
}
