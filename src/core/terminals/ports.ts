/** The interface through which a node accepts direct connections to the ports of tasks. */
import type { Duplex } from 'node:stream';

/** A TLS listener that admits one client, which must send the ticket first. */
export interface TicketListener {
  /** The values that a client needs, apart from the host. */
  readonly offer: {
    readonly port: number;
    readonly certificate_sha256: string;
    readonly ticket: string;
  };
  /** Resolves with the client, or with null if the ticket expires or the listener is closed. */
  readonly accepted: Promise<Duplex | null>;
  /** Stops listening. A client that was already admitted stays connected. */
  close(): void;
}
