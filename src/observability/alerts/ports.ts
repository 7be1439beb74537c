import type { AlertMessage } from './model/alert.ts';

/** A way to tell people of alerts. */
export interface AlertChannel {
  /** `webhook`, `email`, `command` */
  readonly name: string;
  /** Where to, for people; without secrets. */
  readonly target: string;
  /**
   * Resolves when it was taken. Rejects with MusterError when not: it is tried again then, so that what is
   * told may come twice, but is never lost.
   */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>;
}
