/** Server-rendered pages: the API reference at `/docs`, and the style sheet of all such pages. */
import type { App } from '../../platform/http/app-types.ts';
import { pageHeaders } from '../../platform/http/browser-security.ts';
import type { ErrorSender } from '../../platform/http/error-handler.ts';
import type {
  ApiContent,
  ApiDocument,
  ApiOperation,
  ApiParameter,
  ApiSchema,
} from '../../platform/http/model/api-document.ts';
import { errorPage, type Html, html, page } from '../../platform/http/page.ts';

const hide = true;
const assetHeaders = { 'cache-control': 'public, max-age=300' };

/** Sends an error as an HTML page, for the routes that browsers open. */
export const sendErrorPage: ErrorSender = (reply, error, { raw }) =>
  void reply.headers(pageHeaders).send(errorPage(error, raw.url ?? '/'));

/** Registers `/docs` and the style sheet. */
export function pageRoutes(app: App, apiDocument: () => ApiDocument): void {
  app.get('/docs', { schema: { hide, needs: 'viewer' } }, async (_request, reply) =>
    reply.headers(pageHeaders).send(docsPage(apiDocument())),
  );
  app.get(
    '/assets/page.css',
    { config: { open: true }, schema: { hide } },
    async (_request, reply) =>
      reply.headers(assetHeaders).type('text/css; charset=utf-8').send(styleSheet),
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
.muted, pre i { color: var(--muted); }
.scroll { overflow-x: auto; border: 1px solid var(--border); border-radius: 6px; }
table { width: 100%; border-collapse: collapse; white-space: nowrap; }
th, td { height: 28px; padding: 0 12px; text-align: left; border-bottom: 1px solid var(--border); }
tr:last-child td { border-bottom: 0; }
th { color: var(--muted); font-weight: 500; background: var(--surface); }
td.number, th.number { text-align: right; font-variant-numeric: tabular-nums; }
td.command { max-width: 40ch; overflow: hidden; text-overflow: ellipsis; }
.ok { color: var(--success); } .warning { color: var(--warning); } .danger { color: var(--danger); } .off { color: var(--muted); }
details { border: 1px solid var(--border); border-radius: 6px; margin-bottom: 8px; background: var(--surface); }
summary { padding: 4px 12px; cursor: pointer; }
details > div { padding: 0 12px 8px; }
.method { display: inline-block; min-width: 6ch; font-weight: 600; color: var(--accent); }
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

/** Renders the API reference from the OpenAPI document. */
function docsPage(api: ApiDocument): string {
  const operations = Object.entries(api.paths ?? {}).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => ({ method, path, operation })),
  );
  const sections = (api.tags ?? []).map(({ name, description }) => {
    const tagged = operations.filter(({ operation }) => operation.tags?.includes(name));
    return html`<h2 id="${name}">${name} <span class="muted">${description ?? ''}</span></h2>
${tagged.map(({ method, path, operation }) => operationBlock(method, path, operation))}`;
  });
  const schemas = Object.entries(api.components?.schemas ?? {}).map(
    ([name, schema]) =>
      html`<details id="schema-${name}"><summary>${name}</summary><div>${schemaBlock(schema)}</div></details>`,
  );
  const content = html`<header><h1>${api.info.title} API</h1><span class="muted">${api.info.version}</span>
<a href="/">Console</a><a href="/api/v1/openapi.json">OpenAPI 3.1</a></header>
<main><p>${api.info.description ?? ''}</p>
${sections}
<h2 id="schemas">schemas</h2>
${schemas}</main>`;
  return page(`${api.info.title} API`, content);
}

function operationBlock(method: string, path: string, operation: ApiOperation): Html {
  const {
    summary = '',
    description = '',
    parameters = [],
    requestBody,
    responses = {},
  } = operation;
  return html`<details><summary><span class="method">${method.toUpperCase()}</span>
<code>${path}</code> <span class="muted">${summary}</span></summary><div>
<p>${prose(description)}</p>
${parameters.length === 0 ? html`` : parameterTable(parameters)}
${requestBody === undefined ? html`` : html`<h3>Body</h3>${contents(requestBody.content)}`}
${Object.entries(responses).map(
  ([status, response]) =>
    html`<h3>${status} <span class="muted">${response.description ?? ''}</span></h3>${contents(response.content ?? {})}`,
)}
</div></details>
`;
}

function parameterTable(parameters: readonly ApiParameter[]): Html {
  return html`<div class="scroll"><table><tr><th>Parameter</th><th>In</th><th>Description</th><th>Type</th></tr>
${parameters.map(
  (
    parameter,
  ) => html`<tr><td><code>${parameter.name}</code>${parameter.required ? '' : ' (optional)'}</td>
<td>${parameter.in}</td><td>${parameter.description ?? ''}</td><td class="mono">${shapeOf(parameter.schema ?? {})}</td></tr>`,
)}</table></div>`;
}

function contents(content: ApiContent): Html {
  const blocks = Object.entries(content).map(([type, { schema = {} }]) =>
    type === 'application/json' ? schemaBlock(dataOf(schema)) : html`<p class="mono">${type}</p>`,
  );
  return html`${blocks}`;
}

/**
 * Reduces the schema of a JSON response envelope to `data` and `pagination`, the only fields that
 * differ between endpoints.
 */
function dataOf(schema: ApiSchema): ApiSchema {
  const { data, pagination, status } = schema.properties ?? {};
  if (data === undefined || status === undefined) return schema;
  const properties = pagination === undefined ? { data } : { data, pagination };
  return { properties, required: Object.keys(properties) };
}

function schemaBlock(schema: ApiSchema): Html {
  return html`<pre>${shapeOf(schema)}</pre>`;
}

/** Renders text, converting backtick spans to `<code>`. */
function prose(text: string): Html {
  const parts = text.split('`');
  return html`${parts.map((part, at) => (at % 2 === 0 ? html`${part}` : html`<code>${part}</code>`))}`;
}

/**
 * Renders a schema as a type, such as `{ name: string | null, tasks: Task[] }`. A reference to a
 * named schema becomes a link.
 */
export function shapeOf(schema: ApiSchema, indent = ''): Html {
  if (schema.$ref !== undefined) return linkTo(schema.$ref);
  if (schema.enum) return joined(schema.enum.map((value) => html`${JSON.stringify(value)}`));
  if (schema.anyOf) return joined(schema.anyOf.map((one) => shapeOf(one, indent)));
  if (schema.items) return html`${shapeOf(schema.items, indent)}[]`;
  if (schema.properties) return fields(schema, schema.properties, indent);
  if (typeof schema.additionalProperties === 'object') {
    return html`{ [name]: ${shapeOf(schema.additionalProperties, indent)} }`;
  }
  return joined([schema.type ?? 'any'].flat().map((type) => html`${type}`));
}

function fields(
  { required = [] }: ApiSchema,
  properties: Readonly<Record<string, ApiSchema>>,
  indent: string,
): Html {
  const inner = `${indent}  `;
  const lines = Object.entries(properties).map(([name, schema]) => {
    const mark = required.includes(name) ? '' : '?';
    const comment = schema.description ? html` <i>${schema.description}</i>` : html``;
    return html`${inner}${name}${mark}: ${shapeOf(schema, inner)}${comment}\n`;
  });
  return html`{\n${lines}${indent}}`;
}

function joined(parts: readonly Html[]): Html {
  return html`${parts.map((part, at) => (at === 0 ? part : html` | ${part}`))}`;
}

function linkTo(reference: string): Html {
  const name = reference.split('/').at(-1) ?? reference;
  return html`<a href="#schema-${name}">${name}</a>`;
}
