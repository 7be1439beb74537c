/** Takes the console screenshot for the README (`npm run picture`). */
import { startDemoCluster } from './demo-cluster.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const browser = await launchBrowser();
const demo = await startDemoCluster();
const page = await openPage(browser, await demo.signinLink(), []);
await page.setViewportSize({ width: 1366, height: 800 });
await page.getByText('thumbnails').first().waitFor();
await page.getByText('RTX 3060').first().waitFor();
await page.getByText('photos.local').waitFor();
await page.getByText('Nothing needs attention').waitFor();
await page.getByRole('link', { name: 'Service recipes' }).waitFor();
await page.screenshot({ path: process.argv[2] ?? 'console.png' });
await browser.close();
await demo.stop();
