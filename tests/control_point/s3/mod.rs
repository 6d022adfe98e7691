//! Third-party S3 clients with their default settings, against a keyed ring of three boards. The
//! clients run on a fourth host, with the variables that `roundel key s3` exports.

mod boto3;
mod drive;
mod history;
mod program;
mod rights;
mod site;
mod trash;
