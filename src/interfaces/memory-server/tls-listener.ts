/** A listener that uses the runtime's native TLS, and whose credentials can be replaced. */
import type { PeerCertificate } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { tlsServerOptions } from '../../lib/net/listeners.ts';
import { openCLibrary } from '../../lib/system/libc.ts';

/** Calls `Bun.listen` with the handlers of the server, which limits the connections. */
type Open = (options: Bun.SocketAddress & { readonly tls: Bun.ServerTls }) => Bun.Listener;

export class TlsListener {
  readonly #open: Open;
  #address: Bun.SocketAddress;
  #credentials: TlsCredentials;
  #listener: Bun.Listener;

  /** @param address A listening socket, which this object then owns, or a fixed port with `reusePort`. */
  constructor(address: Bun.SocketAddress, credentials: TlsCredentials, open: Open) {
    this.#open = open;
    this.#address = address;
    this.#credentials = credentials;
    this.#listener = this.#listen(address, credentials);
  }

  /** A native listener cannot change its certificate, so a new one takes over. Connections stay open. */
  useCredentials(credentials: TlsCredentials): void {
    const { certificatePem, caPem } = this.#credentials;
    if (credentials.certificatePem === certificatePem && credentials.caPem === caPem) return;
    // An inherited socket may belong to another user, whose port this process cannot bind again.
    const address = 'fd' in this.#address ? { fd: duplicate(this.#address.fd) } : this.#address;
    const listener = this.#listen(address, credentials);
    this.close();
    this.#address = address;
    this.#credentials = credentials;
    this.#listener = listener;
  }

  /** Stops accepting connections. */
  close(): void {
    this.#listener.stop(false);
  }

  #listen(address: Bun.SocketAddress, credentials: TlsCredentials): Bun.Listener {
    // Bun documents no minimum version here, but none of these cipher suites exists before TLS 1.2.
    const { key, cert, ca, ciphers } = tlsServerOptions(credentials);
    // A client may authenticate with an API key instead of a certificate.
    const tls = { key, cert, ca, ciphers, requestCert: true, rejectUnauthorized: false };
    return this.#open({ ...address, tls });
  }
}

/** Returns the client's certificate, or null unless it sent one that the CA has signed. */
export function verifiedCertificateOf(socket: Bun.Socket<unknown>): PeerCertificate | null {
  const isVerified = socket.authorized && socket.getAuthorizationError() === null;
  return isVerified ? socket.getPeerCertificate() : null;
}

function duplicate(fd: number): number {
  return openCLibrary({ dup: { args: ['int'], returns: 'int' } }).dup(fd);
}
