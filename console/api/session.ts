/** Keeps what one user has typed or seen from the next user of the same browser. */
import type { OutputOf } from '../../src/client/client.ts';
import { discardDrafts } from './drafts.ts';
import { identity } from './identity.ts';
import { readPreference, savePreference } from './preferences.ts';
import { onProofRemoved, removeProof, savedProof } from './session-proof.ts';

const historyName = 'terminal.history';

/** Returns the terminal's history. It belongs to the session, so a session that expires hides it too. */
export function savedHistory(): readonly string[] {
  try {
    // Each field is checked before use.
    const { proof, lines } = JSON.parse(readPreference(historyName) ?? '{}') as Readonly<
      Record<string, unknown>
    >;
    if (proof === savedProof() && Array.isArray(lines))
      return lines.filter((line) => typeof line === 'string');
  } catch {
    // A damaged history is replaced.
  }
  savePreference(historyName, '');
  return [];
}

export function saveHistory(lines: readonly string[]): void {
  savePreference(historyName, JSON.stringify({ proof: savedProof(), lines }));
}

/** Loading the page again also drops the terminals' screens and all data of the cluster. */
function forgetUser(): void {
  discardDrafts();
  location.reload();
}

/** Clears this tab and all others after the session has been ended. */
export function clearAfterSignOut(): void {
  savePreference(historyName, '');
  removeProof();
  forgetUser();
}

/** Call once at startup. */
export function followSignOuts(): void {
  onProofRemoved(forgetUser);
}

/** Another user can sign in from another tab. */
export function setIdentity(session: OutputOf<'GET /session'>): void {
  if (identity.value !== null && identity.value.actor !== session.actor) forgetUser();
  else identity.value = session;
}
