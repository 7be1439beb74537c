/** Interfaces for notification channels, and for the watcher, which reports controller outages. */

import type { AlertMessage } from './model/alert.ts';
import type { PortableChannel } from './model/channel.ts';
import type { WatcherState } from './model/outage.ts';

/** Sends notifications to one destination. */
export interface ChannelTransport {
  /** The destination as shown to users. Contains no secrets. */
  readonly target: string;
  /**
   * Resolves when the destination has accepted the message, and rejects with MusterError otherwise.
   * The caller retries failures, so a message may be delivered more than once.
   */
  send(message: AlertMessage, signal: AbortSignal): Promise<void>;
}

export interface AlertChannel extends ChannelTransport {
  readonly name: string;
  /** The last delivery before this controller became the leader, in wall-clock ms. */
  readonly lastSentAt?: number | undefined;
  /** Stores the time of a delivery. Never rejects. */
  recordSent?(at: number): Promise<void>;
}

/** What a worker needs in order to report that the controller is unreachable. */
export interface WatcherAdapters {
  /** Returns an empty state if none is stored. */
  load(): Promise<WatcherState>;
  save(state: WatcherState): Promise<void>;
  send(channel: PortableChannel, message: AlertMessage, signal: AbortSignal): Promise<void>;
}
