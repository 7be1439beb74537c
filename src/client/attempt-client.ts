/** Connects a program inside an attempt to the API. */
import type { AttemptAccess } from '../domain/tasks/attempt-token.ts';
import type { ConnectOptions } from './connect.ts';
import { MusterClient } from './muster-client.ts';
import { Transport } from './transport.ts';

/** @param text An `AttemptAccess` as JSON. */
export function connectAsAttempt(
  text: string,
  options: Pick<ConnectOptions, 'onOutage' | 'onRateLimit'> = {},
): MusterClient {
  // An attempt hook of the node has written this value.
  const { servers, ca, token: apiKey } = JSON.parse(text) as AttemptAccess;
  const tls = { ca, skipHostnameCheck: true };
  return new MusterClient(
    new Transport({ origin: servers[0] ?? '', alternatives: servers, tls, apiKey, ...options }),
  );
}
