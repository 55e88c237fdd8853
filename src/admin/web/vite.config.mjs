export default {
  base: './',
  logLevel: 'warn',
  build: {
    outDir: '../../../dist/dashboard',
    emptyOutDir: true,
    // The content security policy allows only files.
    assetsInlineLimit: 0,
    // Pages that are loaded on demand share rules with the others.
    cssCodeSplit: false,
    modulePreload: false,
    license: { fileName: 'licenses.txt' },
    // The browser build of mqtt.js has the notices of its own dependencies in comments.
    rolldownOptions: { output: { comments: { legal: true } } },
  },
}
