/**
 * Authenticates the clients of services that were deployed with `--auth`, without contacting the controller.
 */
import { hash, randomBytes } from 'node:crypto';
import { parseApiKey } from '../../../cluster/accounts/model/api-key.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { sessionCookieName } from '../../../platform/http/model/session-cookie.ts';
import { localPath } from '../../../platform/http/page.ts';
import {
  isEqual,
  isValidTicket,
  serviceCookie,
  sessionIdOfToken,
  stateOfNonce,
} from '../controller/signin-tokens.ts';
import {
  type AccessTable,
  admits,
  type Credential,
  callbackPath,
  emptyAccessTable,
  isExempt,
  ticketPath,
} from '../model/access.ts';
import { type Field, fieldsOf, type RequestHead } from '../model/http1.ts';
import type { ServiceRoute } from '../model/routes.ts';
import { basicKeyOf } from '../model/upstream-request.ts';
import type { ProxyError } from './error-response.ts';

/** Holds a random value while the browser signs in, so that no other browser can use its ticket. */
const nonceCookieName = '__Host-muster_signin';
const nonceLifetimeMs = 3600_000;
const noncePattern = /^[\w-]{43}$/;
/** After signing in, a browser that requested a longer URL is sent to `/` instead. */
const returnPathLengthMax = 700;

type Protection = NonNullable<ServiceRoute['auth']>;

interface AccessControlDeps {
  readonly clock: Clock;
  /** Called when the credentials have changed. */
  changed(): void;
}

export class AccessControl {
  readonly #deps: AccessControlDeps;
  #signinOrigin = emptyAccessTable.signin_origin;
  #keys = new Map<string, Credential>();
  #sessions = new Map<string, Credential>();

  constructor(deps: AccessControlDeps) {
    this.#deps = deps;
  }

  setTable({ signin_origin: signinOrigin, credentials }: AccessTable): void {
    const byId = (all: readonly Credential[]) => new Map(all.map((one) => [one.id, one]));
    this.#signinOrigin = signinOrigin;
    this.#keys = byId(credentials.filter(({ key }) => key !== undefined));
    this.#sessions = byId(credentials.filter(({ key }) => key === undefined));
    this.#deps.changed();
  }

  /** Whether a credential that was once accepted is still valid. */
  isCurrent({ id, key }: Credential): boolean {
    return this.#unexpired((key === undefined ? this.#sessions : this.#keys).get(id)) !== undefined;
  }

  /** Returns the client's credential if the service admits it, and otherwise the response to send. */
  check(
    request: RequestHead,
    protection: Protection,
    onInvalidKey: () => void,
  ): Credential | ProxyError {
    const fields = fieldsOf(request.lines);
    if (request.target.startsWith(`${callbackPath}?`))
      return this.#redeemTicket(request, fields, protection);
    const key = apiKeyOf(fields);
    const found = key === undefined ? this.#byCookie(fields, protection) : this.#byKey(key);
    if (found === undefined) {
      if (key === undefined) return this.#requireSignin(request, fields);
      onInvalidKey();
      return withChallenge(keyRejected, fields);
    }
    // A browser adds a cookie or a remembered password to the requests of any page.
    const isAmbient = key === undefined || key === basicKeyOf(headerOf(fields, 'authorization'));
    if (isAmbient && isCrossOrigin(request, fields)) return crossOrigin;
    return admits(protection.rule, found) ? found : notAdmitted(found);
  }

  /** Like `check`, but accepts only an API key, and leaves the access rule to the caller. */
  checkKey(request: RequestHead, onInvalidKey: () => void): Credential | ProxyError {
    const key = apiKeyOf(fieldsOf(request.lines));
    if (key === undefined) return keyRequired;
    const found = this.#byKey(key);
    if (found === undefined) onInvalidKey();
    return found ?? keyRejected;
  }

  #unexpired(credential: Credential | undefined): Credential | undefined {
    const expiresAt = credential?.expires_at ?? Number.POSITIVE_INFINITY;
    return this.#deps.clock.wallNow() < expiresAt ? credential : undefined;
  }

  #byKey(text: string): Credential | undefined {
    const parsed = parseApiKey(text);
    if (!parsed.ok) return undefined;
    const key = this.#unexpired(this.#keys.get(parsed.value.keyId));
    return key && isEqual(hash('sha256', parsed.value.secret), key.verifier) ? key : undefined;
  }

  #byCookie(fields: readonly Field[], { service_id: id }: Protection): Credential | undefined {
    const cookie = cookieOf(fields, sessionCookieName);
    const session = this.#unexpired(this.#sessions.get(sessionIdOfToken(cookie)));
    return session && isEqual(cookie, serviceCookie(session, id)) ? session : undefined;
  }

  /** Redirects a browser's navigation to the console. Other clients get status 401. */
  #requireSignin({ method, host, target }: RequestHead, fields: readonly Field[]): ProxyError {
    const isPage = method === 'GET' && headerOf(fields, 'accept').includes('text/html');
    if (!isPage || this.#signinOrigin === '') return withChallenge(signinRequired, fields);
    // Keep an existing nonce, because another tab may be signing in at the same time.
    const existing = cookieOf(fields, nonceCookieName);
    const nonce = noncePattern.test(existing) ? existing : randomBytes(32).toString('base64url');
    const next = target.length > returnPathLengthMax ? '/' : target;
    const query = new URLSearchParams({ host, state: stateOfNonce(nonce), next });
    return {
      status: 303,
      message: signinRequired.message,
      location: `${this.#signinOrigin}${ticketPath}?${query.toString()}`,
      headers: { 'set-cookie': setCookie(nonceCookieName, nonce, nonceLifetimeMs) },
    };
  }

  #redeemTicket(
    { target }: RequestHead,
    fields: readonly Field[],
    { service_id: serviceId }: Protection,
  ): ProxyError {
    const query = new URLSearchParams(target.slice(callbackPath.length));
    const ticket = query.get('ticket') ?? '';
    const nonce = cookieOf(fields, nonceCookieName);
    const session = this.#unexpired(this.#sessions.get(sessionIdOfToken(ticket)));
    const wallMs = this.#deps.clock.wallNow();
    if (session === undefined || !noncePattern.test(nonce)) return ticketRejected;
    if (!isValidTicket(ticket, session, { serviceId, state: stateOfNonce(nonce), wallMs }))
      return ticketRejected;
    const lifetimeMs = (session.expires_at ?? wallMs) - wallMs;
    return {
      status: 303,
      message: 'Signed in',
      location: localPath(query.get('next') ?? undefined),
      headers: {
        // Reuse the name of the console's session cookie, because every proxy in Muster already removes
        // that cookie from requests.
        'set-cookie': setCookie(sessionCookieName, serviceCookie(session, serviceId), lifetimeMs),
        'referrer-policy': 'no-referrer',
      },
    };
  }
}

/** Whether the request needs no sign-in. Some frameworks let a header replace the path. */
export function isExemptRequest(
  { target, lines }: RequestHead,
  { exempt_paths: paths }: Protection,
): boolean {
  if (paths === undefined || target.startsWith(callbackPath)) return false;
  return isExempt(paths, target) && !/\r\nx[-_](?:original|rewrite)[-_]ur[il]:/i.test(lines);
}

/** Git and WebDAV clients wait for a Basic challenge. In a browser, it would open a password dialog. */
function withChallenge(error: ProxyError, fields: readonly Field[]): ProxyError {
  if (headerOf(fields, 'sec-fetch-site') !== '') return error;
  return { ...error, headers: { 'www-authenticate': 'Basic realm="Muster"' } };
}

function headerOf(fields: readonly Field[], name: string): string {
  return fields.find(([other]) => other === name)?.[1] ?? '';
}

/** Returns a Muster API key from the request. Other credentials are meant for the service itself. */
function apiKeyOf(fields: readonly Field[]): string | undefined {
  const authorization = headerOf(fields, 'authorization');
  const sent = /^bearer +(.*)$/i.exec(authorization)?.[1] ?? basicKeyOf(authorization) ?? '';
  return [headerOf(fields, 'x-api-key'), sent].find((text) => /^mk1_/i.test(text));
}

function cookieOf(fields: readonly Field[], name: string): string {
  const cookies = fields.flatMap(([field, value]) => (field === 'cookie' ? value.split(';') : []));
  const found = cookies.map((one) => one.trim()).find((one) => one.startsWith(`${name}=`));
  return found?.slice(name.length + 1) ?? '';
}

function setCookie(name: string, value: string, lifetimeMs: number): string {
  return `${name}=${value}; Max-Age=${Math.floor(lifetimeMs / 1000)}; Path=/; HttpOnly; Secure; SameSite=Lax`;
}

/**
 * Whether another origin makes the browser change something or open a WebSocket. SameSite does not prevent
 * that between services under one domain.
 */
function isCrossOrigin({ method, upgrade, host }: RequestHead, fields: readonly Field[]): boolean {
  if (upgrade === null && (method === 'GET' || method === 'HEAD')) return false;
  const site = headerOf(fields, 'sec-fetch-site');
  if (site !== '') return site !== 'same-origin' && site !== 'none';
  const origin = headerOf(fields, 'origin');
  return origin !== '' && origin.toLowerCase() !== `https://${host.toLowerCase()}`;
}

const bearerChallenge = { 'www-authenticate': 'Bearer realm="Muster"' };

const signinRequired: ProxyError = {
  status: 401,
  message: 'This service requires sign-in',
  suggestion:
    'Open it in a browser, or send a Muster API key as the password, or in the header "Authorization: Bearer" or "X-API-Key".',
  headers: bearerChallenge,
};

const keyRequired: ProxyError = {
  status: 401,
  message: 'This endpoint requires a Muster API key',
  suggestion:
    'Send it in the header "Authorization: Bearer". An admin can create one with: muster keys create --role guest --scope gateway',
  headers: bearerChallenge,
};

const keyRejected: ProxyError = {
  status: 401,
  message: 'The API key is not valid for this service',
  suggestion:
    'It may have expired, lack the gateway scope, or not be admitted. An admin can create one with: muster keys create --scope gateway',
  headers: bearerChallenge,
};

const ticketRejected: ProxyError = {
  status: 400,
  message: 'The sign-in could not be completed',
  suggestion:
    'It may have taken too long. Allow cookies for this site, and open the service again.',
};

const crossOrigin: ProxyError = {
  status: 403,
  message: 'Cross-origin request rejected',
  suggestion: 'Pages of other origins must use an API key for this service.',
};

function notAdmitted({ name, role }: Credential): ProxyError {
  return {
    status: 403,
    message: 'You do not have access to this service',
    suggestion: `You are signed in as ${name}, with the role ${role}. The owner of the service can admit you with --auth-user.`,
  };
}
