/** The messages between the daemon and the PAM helper process. */

/** The daemon's request. */
export interface PamRequest {
  /** The PAM service name: a file in /etc/pam.d. */
  readonly service: string;
  /** The directory of the service files, or null for the system's. */
  readonly serviceDirectory: string | null;
  /**
   * The client's address (PAM_RHOST), for the host's log and for modules that filter by address.
   */
  readonly remoteHost: string;
  /** Null to check only whether the PAM library can be loaded. */
  readonly account: { readonly name: string; readonly password: string } | null;
}

/** The helper's response. */
export type PamResponse =
  | {
      readonly kind: 'checked';
      /** The Linux-PAM return code. 0 means success. */
      readonly code: number;
      /** The PAM call that returned the code. */
      readonly step: 'start' | 'authenticate' | 'account';
      /** PAM's description of the code, from pam_strerror. */
      readonly text: string;
    }
  | { readonly kind: 'unusable'; readonly problem: string };

/** The Linux-PAM return codes (security/_pam_types.h) that Muster handles. */
export const pamCodes = {
  success: 0,
  authenticationFailed: 7,
  userUnknown: 10,
  newPasswordRequired: 12,
  accountExpired: 13,
  sessionFailed: 19,
  authenticationExpired: 27,
} as const;
