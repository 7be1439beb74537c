/** What the daemon asks a helper process, as JSON on its standard input. */
export interface PamRequest {
  /** Name of the service: the file in /etc/pam.d. */
  readonly service: string;
  /** Folder of the service files; null: that of the system. */
  readonly serviceDirectory: string | null;
  /** Where the person is, for the log of the host and for modules that decide by it. */
  readonly remoteHost: string;
  /** Null: only see whether PAM can be used at all. */
  readonly account: { readonly name: string; readonly password: string } | null;
}

/** Its answer, as one line of JSON. */
export type PamAnswer =
  | {
      readonly kind: 'checked';
      /** Return code of Linux-PAM; 0: good. */
      readonly code: number;
      /** Which call gave it. */
      readonly step: 'start' | 'authenticate' | 'account';
      /** What the code means, in PAM's words. */
      readonly text: string;
    }
  | { readonly kind: 'unusable'; readonly problem: string };

/** Return codes of Linux-PAM (security/_pam_types.h) that mean something to people. */
export const pamCodes = {
  success: 0,
  authenticationFailed: 7,
  userUnknown: 10,
  newPasswordRequired: 12,
  accountExpired: 13,
  sessionFailed: 19,
  authenticationExpired: 27,
} as const;
