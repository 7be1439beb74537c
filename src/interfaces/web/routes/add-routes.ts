/** Registers all routes of the web console and the documentation site. */

import type { ConsoleFiles } from '../../../lib/ports/process.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import type { webModule } from '../controller-module.ts';
import { commandRoutes } from './commands.ts';
import { consoleRoutes } from './console.ts';
import { pageRoutes } from './pages.ts';
import { siteRoutes } from './site.ts';

export function addWebRoutes(
  { app, api, pages, stopping }: RouteContext,
  { operations }: ReturnType<typeof webModule>,
  files: ConsoleFiles,
): void {
  api((scope) => commandRoutes(scope, operations, stopping));
  consoleRoutes(app, files);
  siteRoutes(app, files);
  pages(pageRoutes);
}
