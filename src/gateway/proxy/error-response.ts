import { html } from '../../platform/http/page.ts';
import type { HeadProblem } from '../model/http1.ts';

/** Why a request comes to nothing: for the person who sees it. */
export interface Refusal {
  readonly status: number;
  readonly message: string;
  readonly suggestion?: string;
  /** When it may work, in seconds. */
  readonly retryAfter?: number;
  /** Where it is instead. */
  readonly location?: string;
}

/** Why a request is none that could be passed on. */
export function refusalOf({ status, problem }: HeadProblem): Refusal {
  const message = problem.replace(/^./, (first) => first.toUpperCase());
  // That happens to people, whose browser keeps what services have told it.
  if (status !== 431) return { status, message };
  return { status, message, suggestion: 'Delete the cookies of this site, and try again.' };
}

export interface RefusalAnswer {
  readonly status: number;
  readonly reason: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly body: string;
}

/** Those that a gateway says itself; all of `node:http` for them would cost it 2 MB. */
const reasons: Readonly<Record<number, string>> = {
  308: 'Permanent Redirect',
  400: 'Bad Request',
  404: 'Not Found',
  405: 'Method Not Allowed',
  408: 'Request Timeout',
  421: 'Misdirected Request',
  431: 'Request Header Fields Too Large',
  501: 'Not Implemented',
  502: 'Bad Gateway',
  503: 'Service Unavailable',
  504: 'Gateway Timeout',
  505: 'HTTP Version Not Supported',
};

/** @param accept what the client wants to be answered with: a page for browsers, else a line of text */
export function refusalAnswer(refusal: Refusal, accept: string): RefusalAnswer {
  const { status, message, suggestion = '', retryAfter, location } = refusal;
  const isPage = accept.includes('text/html');
  const body = isPage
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
  return {
    status,
    reason: reasons[status] ?? '',
    body,
    fields: {
      'content-type': `text/${isPage ? 'html' : 'plain'}; charset=utf-8`,
      'content-length': String(Buffer.byteLength(body)),
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
      ...(location !== undefined && { location }),
      ...(retryAfter !== undefined && { 'retry-after': String(retryAfter) }),
    },
  };
}
