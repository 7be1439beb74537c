/** Error responses and redirects that the gateway generates itself. */
import { html } from '../../../platform/http/page.ts';
import type { HeadError } from '../model/http1.ts';

/** The reason why a request was not proxied, worded for the end user. */
export interface ProxyError {
  readonly status: number;
  readonly message: string;
  readonly suggestion?: string;
  /** A machine-readable reason, for clients that accept JSON. */
  readonly code?: string;
  /** A document to send instead of the message. */
  readonly json?: object;
  /** Value of the Retry-After header, in seconds. */
  readonly retryAfter?: number;
  /** Target of a redirect. */
  readonly location?: string;
  /** Further response headers, with names in lower case. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** Converts a parse error in a request head to an error for the client. */
export function proxyErrorOf({ status, problem }: HeadError): ProxyError {
  const message = problem.replace(/^./, (first) => first.toUpperCase());
  // Add a suggestion only for status 431, which ordinary users get when their browser has
  // accumulated too many cookies.
  if (status !== 431) return { status, message };
  return { status, message, suggestion: 'Delete the cookies of this site, and try again.' };
}

export interface ProxyErrorResponse {
  readonly status: number;
  readonly reason: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly body: string;
}

/**
 * Reason phrases of the statuses that the gateway generates. Importing `node:http` for them would
 * cost 2 MB.
 */
const reasons: Readonly<Record<number, string>> = {
  200: 'OK',
  303: 'See Other',
  308: 'Permanent Redirect',
  400: 'Bad Request',
  401: 'Unauthorized',
  403: 'Forbidden',
  404: 'Not Found',
  405: 'Method Not Allowed',
  408: 'Request Timeout',
  413: 'Content Too Large',
  421: 'Misdirected Request',
  431: 'Request Header Fields Too Large',
  501: 'Not Implemented',
  502: 'Bad Gateway',
  503: 'Service Unavailable',
  504: 'Gateway Timeout',
  505: 'HTTP Version Not Supported',
};

/**
 * Renders an error as an HTML page for browsers, in the JSON format of the OpenAI API for clients that
 * accept JSON, and otherwise as plain text.
 * @param accept The request's Accept header.
 */
export function renderProxyError(error: ProxyError, accept: string): ProxyErrorResponse {
  const { status, message, suggestion = '', retryAfter, location, headers } = error;
  const isPage = status !== 200 && accept.includes('text/html');
  const isJsonError = status >= 400 && !isPage && accept.includes('application/json');
  const json = isJsonError ? jsonError(error) : error.json;
  const text = isPage
    ? html`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="dark light">
<title>${message}</title>
<style>body{font:1rem/1.5 system-ui,sans-serif;max-width:34rem;margin:20vh auto;padding:0 1rem}small{opacity:.7}</style>
<h1>${message}</h1>
<p>${suggestion}</p>
<small>${status} ${reasons[status] ?? ''} · Muster</small>
</html>
`.text
    : `${message}${suggestion === '' ? '' : `\n${suggestion}`}\n`;
  const body = json === undefined ? text : `${JSON.stringify(json)}\n`;
  const type = json === undefined ? `text/${isPage ? 'html' : 'plain'}` : 'application/json';
  return {
    status,
    reason: reasons[status] ?? '',
    body,
    fields: {
      'content-type': `${type}; charset=utf-8`,
      'content-length': String(Buffer.byteLength(body)),
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
      ...headers,
      ...(location !== undefined && { location }),
      ...(retryAfter !== undefined && { 'retry-after': String(retryAfter) }),
    },
  };
}

function jsonError({ status, message, suggestion, code }: ProxyError): object {
  return {
    error: {
      message: suggestion === undefined ? message : `${message}. ${suggestion}`,
      type: status < 500 ? 'invalid_request_error' : 'server_error',
      param: null,
      code: code ?? null,
    },
  };
}
