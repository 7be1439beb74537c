/** The error sender and the assets of server-rendered pages. */
import type { App } from '../../../platform/http/app-types.ts';
import { pageHeaders } from '../../../platform/http/browser-security.ts';
import type { ErrorSender } from '../../../platform/http/error-handler.ts';
import { errorPage, sessionProofScript } from '../../../platform/http/page.ts';

const hide = true;
const assetHeaders = { 'cache-control': 'public, max-age=300' };

/** Sends an error as an HTML page, for the routes that browsers open. */
export const sendErrorPage: ErrorSender = (reply, error, { raw }) =>
  void reply.headers(pageHeaders).send(errorPage(error, raw.url ?? '/'));

/** Registers the style sheet and the script. */
export function pageRoutes(app: App): void {
  app.get(
    '/assets/page.css',
    { config: { open: true }, schema: { hide } },
    async (_request, reply) =>
      reply.headers(assetHeaders).type('text/css; charset=utf-8').send(styleSheet),
  );
  app.get(
    sessionProofScript.path,
    { config: { open: true }, schema: { hide } },
    async (_request, reply) =>
      reply.headers(assetHeaders).type('text/javascript').send(sessionProofScript.code),
  );
}

/** The style sheet. It uses the console's design tokens, in dark and light variants. */
const styleSheet = `:root {
  --bg: #0d1117; --surface: #161b22; --border: #30363d; --text: #c9d1d9; --muted: #8b949e;
  --accent: #58a6ff; --success: #3fb950; --warning: #d29922; --danger: #f85149;
}
@media (prefers-color-scheme: light) {
  :root {
    --bg: #ffffff; --surface: #f6f8fa; --border: #d0d7de; --text: #1f2328; --muted: #59636e;
    --accent: #0969da; --success: #1a7f37; --warning: #9a6700; --danger: #d1242f;
  }
}
* { box-sizing: border-box; }
body {
  margin: 0; padding: 24px; background: var(--bg); color: var(--text);
  font: 14px/20px system-ui, -apple-system, "Segoe UI", Roboto, sans-serif;
}
header { display: flex; align-items: baseline; gap: 12px; flex-wrap: wrap; margin-bottom: 16px; }
h1 { font-size: 20px; line-height: 28px; margin: 0; }
h2 { font-size: 14px; margin: 24px 0 8px; }
h3 { font-size: 14px; margin: 0; font-weight: 600; }
a { color: var(--accent); text-decoration: none; }
a:hover { text-decoration: underline; }
code, pre, .mono { font-family: ui-monospace, SFMono-Regular, Menlo, Consolas, monospace; font-size: 12px; }
pre { background: var(--surface); border: 1px solid var(--border); border-radius: 6px; padding: 8px 12px; overflow-x: auto; }
.muted { color: var(--muted); }
.ok { color: var(--success); } .warning { color: var(--warning); } .danger { color: var(--danger); } .off { color: var(--muted); }
.signin { max-width: 40ch; margin: 10vh auto 0; }
.signin label { display: block; color: var(--muted); }
.signin label:has([type="checkbox"]) { display: flex; gap: 8px; color: var(--text); }
.signin input:not([type="checkbox"]) {
  width: 100%; padding: 8px; font: inherit; color: var(--text); background: var(--surface);
  border: 1px solid var(--border); border-radius: 6px;
}
.signin .button { display: block; box-sizing: border-box; text-align: center; text-decoration: none; }
.signin button, .signin .button {
  width: 100%; padding: 8px; font: inherit; font-weight: 600; cursor: pointer;
  color: var(--bg); background: var(--accent); border: 0; border-radius: 6px;
}
.signin :focus-visible { outline: 2px solid var(--accent); outline-offset: 1px; }
@media (max-width: 700px) { body { padding: 12px; } }
`;
