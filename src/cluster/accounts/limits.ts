/** Resource limits of the accounts feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const accountLimits = {
  /** API keys in the cluster. Further keys are rejected with HTTP 429. */
  apiKeysMax: 10_000,
  /** Logins of one user. Further sign-ins are rejected with HTTP 429. */
  loginsPerUserMax: 1000,
  /** Length of an API key name. */
  keyNameLengthMax: 64,
  /** Highest request rate limit that an API key or account can have, per minute. */
  requestsPerMinuteMax: 1_000_000,
  /** User accounts. Further accounts are rejected with HTTP 429. */
  usersMax: 1000,
  /** Grants on one service, volume or secret. Further grants are rejected with HTTP 429. */
  grantsPerResourceMax: 64,
  /** Minimum password length in characters. */
  passwordLengthMin: 10,
  /**
   * Sign-ins queued for password verification, which runs two at a time. Further sign-ins are
   * rejected with HTTP 429.
   */
  queuedSigninsMax: 64,
  /** Browser sessions. At the limit, the session closest to expiry is dropped. */
  sessionsMax: 4096,
  /** Unused sign-in links. At the limit, the link closest to expiry is dropped. */
  signinLinksMax: 256,
  /**
   * Audit log entries per minute for one caller repeating the same action. Further repeats are only
   * counted.
   */
  repeatedAuditEntriesMax: 60,
} as const;
