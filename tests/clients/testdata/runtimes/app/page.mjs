import { client } from '../scenario.mjs';

// Only the read tells Next.js that it must not render this page during the build.
export default async function Page() {
  const value = await client.get('default', 'headline');
  return value.text();
}
