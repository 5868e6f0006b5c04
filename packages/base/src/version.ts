/** The version of all packages and of the image. A test keeps it equal to package.json. */
export const VERSION: string = '0.5.0';
