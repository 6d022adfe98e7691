//! The one list of front ends.

use roundel_service::council::CouncilFrontEnd;
use roundel_service::delta::DeCubeFrontEnd;
use roundel_service::etcd::EtcdFrontEnd;
use roundel_service::front::FrontEnds;
use roundel_service::http::dav::WebDavFrontEnd;
use roundel_service::s3::S3FrontEnd;
use roundel_service::site::SiteFrontEnd;
use roundel_service::upnp::media::MediaFrontEnd;

/// Returns every front end. S3 is the first, because a request with its signature may have any
/// path.
pub fn front_ends() -> FrontEnds {
    FrontEnds::default()
        .with::<S3FrontEnd>()
        .with::<WebDavFrontEnd>()
        .with::<MediaFrontEnd>()
        .with::<EtcdFrontEnd>()
        .with::<DeCubeFrontEnd>()
        .with::<SiteFrontEnd>()
        .with::<CouncilFrontEnd>()
}
