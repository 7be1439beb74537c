import { commandsPage } from './commands-page.ts';
import { composePage } from './compose-page.ts';
import { configPage } from './config-page.ts';
import { licensesPage } from './licenses-page.ts';
import { limitsPage } from './limits-page.ts';
import { metricsPage } from './metrics-page.ts';
import { statesPage } from './states-page.ts';

/** A text that is generated from the code, so that it cannot be wrong. */
interface GeneratedPage {
  /** Relative to the repository's root. */
  readonly path: string;
  readonly generate: () => string | Promise<string>;
}

/**
 * Every generated page. To add one: write its generator beside this file, add a line here, run
 * `npm run docs`. `tests/tidy` fails when a page is not what its generator says.
 */
export const generatedPages: readonly GeneratedPage[] = [
  { path: 'docs/reference/commands.md', generate: commandsPage },
  { path: 'docs/reference/compose.md', generate: composePage },
  { path: 'docs/reference/config.md', generate: configPage },
  { path: 'docs/reference/limits.md', generate: limitsPage },
  { path: 'docs/reference/metrics.md', generate: metricsPage },
  { path: 'docs/reference/states.md', generate: statesPage },
  { path: 'src/cli/licenses.txt', generate: licensesPage },
];
