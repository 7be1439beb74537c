/**
 * Server-rendered HTML: an escaping template tag, the page layout, and the error and sign-in pages.
 */

import type { MusterError } from '../../lib/errors.ts';
import { platformLimits } from '../limits.ts';
import { sessionProof } from './model/session-cookie.ts';

/** Returns a complete HTML document. */
export function page(title: string, content: Html, head = html``): string {
  return html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="dark light">
<title>${title}</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/assets/page.css">${head}
</head>
<body>
${content}
</body>
</html>
`.text;
}

const escapes: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
  "'": '&#39;',
};

/** Markup that is safe to insert into a page. Create it only with `html`. */
export class Html {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

type Value = Html | string | number | readonly Html[];

/** A template tag that escapes every interpolated value except `Html` instances. */
export function html(strings: TemplateStringsArray, ...values: readonly Value[]): Html {
  let text = strings[0] ?? '';
  for (const [index, value] of values.entries()) text += markup(value) + (strings[index + 1] ?? '');
  return new Html(text);
}

function markup(value: Value): string {
  if (value instanceof Html) return value.text;
  if (typeof value === 'object') return value.map(({ text }) => text).join('');
  return String(value).replace(/[&<>"']/g, (character) => escapes[character] ?? '');
}

/**
 * Renders an error's message, details, suggestion and code as an HTML page.
 * @param path The requested path, to which the browser returns after signing in.
 */
export function errorPage(error: MusterError, path = '/'): string {
  const suggestion =
    error.code === 'UNAUTHENTICATED'
      ? html`<p><a href="/signin?next=${encodeURIComponent(localPath(path))}">Sign in</a> with your name and password,
or run <code>muster console</code> and open the link in this browser.</p>`
      : html`<p>${error.suggestion ?? ''}</p>`;
  const content = html`<main>
<h1>${error.message}</h1>
<p class="muted">${error.details ?? ''}</p>
${suggestion}
<p class="muted mono">${error.code}</p>
<p><a href="/">Go to the console</a></p>
</main>`;
  return page(`${error.message} · Muster`, content);
}

/**
 * Renders a page that continues to `url` at once. Unlike after a redirect, the browser treats the next
 * request as one that this site started.
 */
export function redirectPage(title: string, url: string): string {
  const content = html`<main><h1>${title}</h1><p><a href="${url}">Continue</a></p></main>`;
  return page(
    `${title} · Muster`,
    content,
    html`<meta http-equiv="refresh" content="0;url=${url}">`,
  );
}

/**
 * Renders a page that continues to a path on this server. With `proof`, it saves the proof of a new session.
 * Without, it adds the saved proof to the path.
 */
export function sessionProofPage(title: string, path: string, proof = ''): string {
  const content = html`<main><h1>${title}</h1><p><a href="${path}">Continue</a></p></main>`;
  const script = html`<script src="${sessionProofScript.path}" data-next="${path}" data-proof="${proof}"></script>`;
  return page(`${title} · Muster`, content, script);
}

/** The script of `sessionProofPage`. The content security policy allows no inline code. */
export const sessionProofScript = {
  path: '/assets/session-proof.js',
  code: `const { next, proof } = document.currentScript.dataset;
const url = new URL(next, location.origin);
if (proof) localStorage.setItem('${sessionProof.storageKey}', proof);
else url.searchParams.set('${sessionProof.parameter}', localStorage.getItem('${sessionProof.storageKey}') ?? '');
location.replace(url);
`,
} as const;

interface SigninPage {
  /** The same-origin path to redirect to after signing in. */
  readonly next: string;
  /** The host of the single sign-on provider, if there is one. */
  readonly provider?: string | null;
  /** The name that was entered in the previous attempt. */
  readonly name?: string;
  /** The error of the previous attempt. */
  readonly error?: MusterError;
}

/** Renders the sign-in form. It also works in text browsers. */
export function signinPage({ next, provider, name = '', error }: SigninPage): string {
  const singleSignOn = provider
    ? html`<p><a class="button" href="/signin/oidc?next=${encodeURIComponent(next)}">Sign in with ${provider}</a></p>`
    : html``;
  const errorNotice =
    error === undefined
      ? html``
      : html`<p role="alert" class="danger">${error.message}. ${error.suggestion ?? ''}</p>`;
  const content = html`<main class="signin">
<h1>Sign in to Muster</h1>
${errorNotice}${singleSignOn}
<form method="post" action="/signin">
<input type="hidden" name="next" value="${next}">
<p><label for="name">Name</label>
<input id="name" name="name" value="${name}" autocomplete="username" autocapitalize="none" spellcheck="false" maxlength="64" required autofocus></p>
<p><label for="password">Password</label>
<input id="password" name="password" type="password" autocomplete="current-password" maxlength="${platformLimits.passwordLengthMax}" required></p>
<p><label><input type="checkbox" name="remember" value="yes"> Remember me on this device for 30 days</label></p>
<p><button type="submit">Sign in</button></p>
</form>
<p class="muted">No password? Run <code>muster console</code> on a machine where you are signed in.</p>
<p class="muted">Does your browser show a certificate warning? <a href="/trust">Trust the cluster CA</a>.</p>
</main>`;
  return page('Sign in · Muster', content);
}

/** Leaves room for the URL of a service, which is encoded twice while a browser signs in to it. */
export const localPathLengthMax = 3000;

/**
 * Sanitises the redirect target after sign-in, to prevent open redirects. Returns `/` for anything
 * that a browser could resolve to another origin, such as an absolute URL, `//evil` or `/\evil`.
 */
export function localPath(target: string | undefined): string {
  const base = 'https://here.invalid';
  if (target === undefined || !/^\/(?![/\\])[\x21-\x7e]*$/.test(target)) return '/';
  if (target.length > localPathLengthMax || target.includes('\\')) return '/';
  const url = URL.parse(target, base);
  // Resolving dot segments turns `/..//evil` into `//evil`.
  const isSameOrigin = url?.origin === base && !url.pathname.startsWith('//');
  return isSameOrigin ? url.pathname + url.search : '/';
}
