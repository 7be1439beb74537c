/** VitePress configuration of the documentation site. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import type { DefaultTheme, MarkdownRenderer, UserConfig } from 'vitepress';
import { readRuns } from '../../bench/support/results.ts';
import { checkBundle } from '../release/shipped-packages.ts';
import { benchmarkCharts } from './benchmark-charts.ts';
import { sidebarOf } from './sidebar.ts';

const root = join(import.meta.dirname, '..', '..');
const docs = join(root, 'docs');
const logo = `data:image/svg+xml;base64,${readFileSync(join(root, 'console', 'icon.svg'), 'base64')}`;
const pages = readdirSync(docs, { recursive: true, encoding: 'utf8' }).filter((path) =>
  path.endsWith('.md'),
);

export const config: UserConfig<DefaultTheme.Config> = {
  title: 'Muster',
  description: 'One cluster out of the machines you already have',
  lang: 'en-GB',
  base: '/docs/',
  cacheDir: join(root, 'node_modules', '.cache', 'vitepress'),
  rewrites: { 'README.md': 'index.md' },
  metaChunk: true,
  // Disabling transitions needs an inline style sheet, which the content security policy blocks.
  appearance: { disableTransition: false },
  head: [['link', { rel: 'icon', href: logo }]],
  vite: {
    // The search index is one large chunk, which is loaded on the first search.
    build: { chunkSizeWarningLimit: 4000 },
    plugins: [checkBundle('site')],
  },
  vue: {
    script: {
      // With the default, Vue starts a TypeScript server for each component, and the build never exits.
      fs: { fileExists: existsSync, readFile: (path) => readFileSync(path, 'utf8') },
    },
  },
  themeConfig: {
    logo,
    // `target` makes the browser load these pages, which the site's router does not know.
    nav: [
      { text: 'API reference', link: '/api/', target: '_self' },
      { text: 'Console', link: '/../', target: '_self' },
    ],
    sidebar: sidebarOf(readFileSync(join(docs, 'contents.md'), 'utf8'), pages),
    search: { provider: 'local' },
    outline: [2, 3],
  },
  markdown: {
    // The pages are also read as plain Markdown, where braces have no special meaning.
    attrs: { disable: true },
    // Generate the same anchors as GitHub.
    anchor: {
      slugify: (text) =>
        text
          .toLowerCase()
          .replace(/[^\w -]/g, '')
          .replaceAll(' ', '-'),
    },
    languageAlias: { gitignore: 'ini' },
    config(markdown) {
      markdown.core.ruler.before('normalize', 'benchmark-charts', (state) => {
        state.src = state.src.replace('<!-- benchmark charts -->', () =>
          benchmarkCharts(readRuns()),
        );
      });
      adaptInlineTokens(markdown);
    },
  },
};

/**
 * Stops Vue from interpreting inline code, and adapts links that were written for the repository.
 * The site contains only docs/, so a link to another file becomes text with the path as its tooltip.
 */
function adaptInlineTokens(markdown: MarkdownRenderer): void {
  markdown.core.ruler.push('repository-links', (state) => {
    // VitePress passes the path of the page in `env`, which markdown-it does not type.
    const { path = docs } = state.env as { path?: string };
    let isOutside = false;
    for (const token of state.tokens.flatMap(({ children }) => children ?? [])) {
      if (token.type === 'code_inline') token.attrSet('v-pre', '');
      if (token.type === 'link_close' && isOutside) token.tag = 'span';
      if (token.type !== 'link_open') continue;
      const href = token.attrGet('href') ?? '';
      const target = resolve(dirname(path), href.replace(/#.*/, ''));
      if (target === join(docs, 'README.md'))
        token.attrSet('href', href.replace('README', 'index'));
      isOutside = href.startsWith('.') && !`${target}/`.startsWith(`${docs}/`);
      if (!isOutside) continue;
      if (!existsSync(target)) throw new Error(`broken link ${href} in ${path}`);
      token.tag = 'span';
      token.attrs = [['title', `In the repository: ${relative(root, target)}`]];
    }
  });
}
