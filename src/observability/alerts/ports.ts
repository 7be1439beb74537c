/** Interfaces for notification channels, and for the watcher, which reports controller outages. */

import type { AlertMessage } from './model/alert.ts';
import type { ChannelSettings } from './model/link-messages.ts';
import type { WatcherState } from './model/outage.ts';

/** A destination for alert notifications. */
export interface AlertChannel {
  /** `webhook`, `ntfy`, `email` or `command`. */
  readonly name: string;
  /** The destination as shown to users. Contains no secrets. */
  readonly target: string;
  /** Lets the watcher create the same channel. Contains secrets. Absent for a command. */
  readonly settings?: ChannelSettings;
  /**
   * Resolves when the destination has accepted the message, and rejects with MusterError otherwise.
   * The caller retries failures, so a message may be delivered more than once.
   */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>;
}

/** What a worker needs in order to report that the controller is unreachable. */
export interface WatcherAdapters {
  /** Returns an empty state if none is stored. */
  load(): Promise<WatcherState>;
  save(state: WatcherState): Promise<void>;
  send(channel: ChannelSettings, message: AlertMessage, signal: AbortSignal): Promise<void>;
}
