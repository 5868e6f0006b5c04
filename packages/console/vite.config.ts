import { defaultClientConditions, defineConfig } from 'vite';

export default defineConfig({
  resolve: { conditions: ['@relevo/source', ...defaultClientConditions] },
  build: {
    outDir: 'dist/site',
    // The content security policy forbids data: URLs.
    assetsInlineLimit: 0,
    modulePreload: false,
  },
});
