/** The interface of a notification channel. */
import type { AlertMessage } from './model/alert.ts';

/** A destination for alert notifications. */
export interface AlertChannel {
  /** `webhook`, `ntfy`, `email` or `command`. */
  readonly name: string;
  /** The destination as shown to users. Contains no secrets. */
  readonly target: string;
  /**
   * Resolves when the destination has accepted the message, and rejects with MusterError otherwise.
   * The caller retries failures, so a message may be delivered more than once.
   */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>;
}
