/** The list of files that `npm run docs` generates. */

import { renderOverview, renderResults } from '../../bench/support/results.ts';
import { commandsPage, topLevelHelp } from './commands-page.ts';
import { composePage } from './compose-page.ts';
import { configPage } from './config-page.ts';
import { installPage } from './install-page.ts';
import { licensesPage } from './licenses-page.ts';
import { limitsPage } from './limits-page.ts';
import { metricsPage } from './metrics-page.ts';
import { openApiPage } from './openapi-page.ts';
import { platformsPage } from './platforms-page.ts';
import { policyFieldsPage } from './policy-fields-page.ts';
import { statesPage } from './states-page.ts';
import { entryPointsModule, processesPage } from './subprocesses.ts';

/** A file that is generated from the source code, so that it stays accurate. */
interface GeneratedPage {
  /** Relative to the repository's root. */
  readonly path: string;
  readonly generate: () => string | Promise<string>;
}

/**
 * To add a page, write its generator in this directory, add an entry here and run `npm run docs`.
 * `tests/tidy` fails if a page differs from its generator's output.
 */
export const generatedPages: readonly GeneratedPage[] = [
  { path: 'docs/getting-started/install.md', generate: installPage },
  { path: 'docs/getting-started/platforms.md', generate: platformsPage },
  { path: 'docs/reference/commands.md', generate: commandsPage },
  { path: 'docs/reference/compose.md', generate: composePage },
  { path: 'docs/reference/config.md', generate: configPage },
  { path: 'bench/RESULTS.md', generate: renderResults },
  { path: 'bench/plots/overview.svg', generate: renderOverview },
  { path: 'docs/reference/limits.md', generate: limitsPage },
  { path: 'docs/reference/metrics.md', generate: metricsPage },
  { path: 'docs/reference/openapi.yaml', generate: openApiPage },
  { path: 'docs/reference/policy-fields.md', generate: policyFieldsPage },
  { path: 'docs/reference/processes.md', generate: processesPage },
  { path: 'docs/reference/states.md', generate: statesPage },
  { path: 'src/cli/help.txt', generate: topLevelHelp },
  { path: 'src/cli/licenses.txt', generate: licensesPage },
  { path: 'src/entry-points.ts', generate: entryPointsModule },
];
