//! The one list of front ends.

use roundel_council::CouncilFrontEnd;
use roundel_decube::DeCubeFrontEnd;
use roundel_etcd::EtcdFrontEnd;
use roundel_media::MediaFrontEnd;
use roundel_restic::ResticFrontEnd;
use roundel_s3::S3FrontEnd;
use roundel_service::front::FrontEnds;
use roundel_service::method::Table;
use roundel_site::SiteFrontEnd;
use roundel_webdav::WebDavFrontEnd;

/// Returns every front end. S3 is the first, because a request with its signature may have any
/// path.
pub fn front_ends() -> FrontEnds {
    FrontEnds::default()
        .with::<S3FrontEnd>()
        .with::<WebDavFrontEnd>()
        .with::<ResticFrontEnd>()
        .with::<MediaFrontEnd>()
        .with::<EtcdFrontEnd>()
        .with::<DeCubeFrontEnd>()
        .with::<SiteFrontEnd>()
        .with::<CouncilFrontEnd>()
}

/// Returns the methods of the core and of every front end.
pub fn method_table() -> Table {
    roundel_service::method_table(&front_ends())
}
