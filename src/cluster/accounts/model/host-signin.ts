/** What `muster doctor` reports about sign-in with accounts of the operating system. */

export interface HostSigninFacts {
  readonly service: string;
  /**
   * Whether the PAM service exists. If not, PAM uses a fallback that may deny or admit everyone.
   */
  readonly hasService: boolean;
  /** Whether root starts the node. Another user may be running the check. */
  readonly isNodeOfRoot: boolean;
  /** Why PAM is unusable, or null if it is usable. */
  readonly problem: string | null;
  /** Whether any setting lists accounts that may sign in. */
  readonly hasAllowedAccounts: boolean;
}
