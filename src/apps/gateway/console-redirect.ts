/** Redirects `https://NODE.local/` to the console while no gateway uses port 443. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import type { Server } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { listenOn } from '../../lib/net/listen-address.ts';
import { ConnectionLimit, createTlsServer, tlsServerOptions } from '../../lib/net/listeners.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { consoleLocation } from './model/console-location.ts';
import type { ConsoleRedirect } from './ports.ts';

const httpsPort = 443;
const connectionsMax = 64;
const connectionMsMax = 10_000;

interface RedirectDeps {
  readonly clock: Clock;
  readonly host: string;
  /** The port of the API server. */
  consolePort(): number;
  credentials(): TlsCredentials;
}

/** The listener is part of the daemon, because a gateway process would cost far more memory. */
export function createConsoleRedirect(deps: RedirectDeps): ConsoleRedirect {
  let server: Server | null = null;
  const close = () => {
    server?.close();
    server = null;
  };
  return {
    async open() {
      if (server !== null) return;
      server = listenOn(createRedirectServer(deps), { host: deps.host, port: httpsPort });
      // The redirect is optional. Listening fails if another program uses the port, or if the node
      // lacks root privileges.
      await once(server, 'listening').catch(close);
    },
    close,
    credentialsChanged: () => server?.setSecureContext(tlsServerOptions(deps.credentials())),
  };
}

function createRedirectServer(deps: RedirectDeps): Server {
  const { clock } = deps;
  const http = createServer(({ headers: { host = '' }, url = '/' }, response) => {
    const location = consoleLocation(host, url, deps.consolePort());
    response.writeHead(location ? 303 : 400, {
      connection: 'close',
      ...(location && { location }),
    });
    response.end();
  });
  const open = new ConnectionLimit(connectionsMax);
  return createTlsServer({
    clock,
    credentials: deps.credentials(),
    requiresCertificate: false,
    accept: (socket) => http.emit('connection', socket),
  }).on('connection', (socket: Socket) => {
    open.add(socket);
    socket.unref().once(
      'close',
      clock.after(connectionMsMax, () => socket.destroy()),
    );
  });
}
