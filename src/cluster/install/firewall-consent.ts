/** The files with which `muster setup` allows a node to open its published ports. Only root writes them. */
import { chmod, readFile, rename, writeFile } from 'node:fs/promises';
import type { Command, FirewallConsent } from './model/firewall.ts';

export const consentPath = '/etc/muster-firewall.json';
/** The `UndoScript` of the rules that the node has added. */
export const openedPortsPath = '/etc/muster-firewall.undo';

/** Withdraws the consent, and closes the ports that a node has left open. */
export const withdrawConsent: Command = [
  'sh',
  '-c',
  `rm -f ${consentPath}; [ ! -e ${openedPortsPath} ] || sh ${openedPortsPath}; rm -f ${openedPortsPath}`,
];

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
