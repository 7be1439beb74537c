import type { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';

/** A whole document. */
export function page(title: string, content: Html): string {
  return html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="dark light">
<title>${title}</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/assets/page.css">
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

/** Markup that is safe to be put into a page. Only `html` makes it. */
export class Html {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

type Value = Html | string | number | readonly Html[];

/** Markup with values in it. Text is escaped, wherever it came from; only markup stays markup. */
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
 * The four parts of an error for a person with a browser.
 * @param path what was asked for: where signing in leads
 */
export function errorPage(error: MusterError, path = '/'): string {
  const suggestion =
    error.code === 'UNAUTHENTICATED'
      ? html`<p><a href="/signin?next=${encodeURIComponent(localPath(path))}">Sign in</a> with your name and password,
or get a sign-in link on the machine with <code>muster signin-link</code> and open it here.</p>`
      : html`<p>${error.suggestion ?? ''}</p>`;
  const content = html`<main>
<h1>${error.message}</h1>
<p class="muted">${error.details ?? ''}</p>
${suggestion}
<p class="muted mono">${error.code}</p>
<p><a href="/">To the console</a></p>
</main>`;
  return page(`${error.message} · Muster`, content);
}

interface SigninPage {
  /** Where the browser goes then: a path of this origin. */
  readonly next: string;
  /** What was typed before. */
  readonly name?: string;
  /** Why it did not work. */
  readonly error?: MusterError;
}

/** Name and password; works without scripts, also in text browsers. */
export function signinPage({ next, name = '', error }: SigninPage): string {
  const problem =
    error === undefined
      ? html``
      : html`<p role="alert" class="danger">${error.message}. ${error.suggestion ?? ''}</p>`;
  const content = html`<main class="signin">
<h1>Sign in to Muster</h1>
${problem}
<form method="post" action="/signin">
<input type="hidden" name="next" value="${next}">
<p><label for="name">Name</label>
<input id="name" name="name" value="${name}" autocomplete="username" autocapitalize="none" spellcheck="false" maxlength="64" required autofocus></p>
<p><label for="password">Password</label>
<input id="password" name="password" type="password" autocomplete="current-password" maxlength="${limits.passwordLengthMax}" required></p>
<p><label><input type="checkbox" name="remember" value="yes"> Remember me on this device for 30 days</label></p>
<p><button type="submit">Sign in</button></p>
</form>
<p class="muted">No account yet? On a machine of the cluster, <code>muster signin-link</code> makes a link that
signs in once, and <code>muster users create NAME --role admin</code> makes an account.</p>
<p class="muted">The browser warns of this page? <a href="/trust">Trust the certificate of the cluster</a>.</p>
</main>`;
  return page('Sign in · Muster', content);
}

/**
 * Where a browser goes after it signed in: a path of this origin, whatever it was given. Another site, a
 * scheme, or what a browser would read as one (`//evil`, `/\evil`) is `/`.
 */
export function localPath(wanted: string | undefined): string {
  const here = 'https://here.invalid';
  if (wanted === undefined || !/^\/(?![/\\])[\x21-\x7e]{0,500}$/.test(wanted)) return '/';
  if (wanted.includes('\\')) return '/';
  const url = URL.parse(wanted, here);
  // Dots may leave `//evil` of `/..//evil`.
  const isHere = url?.origin === here && !url.pathname.startsWith('//');
  return isHere ? url.pathname + url.search : '/';
}
