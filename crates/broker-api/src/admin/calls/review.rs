//! The call that warns of a change before it is made.

use metadata::access_warnings;
use protocol::grpc::v1::review_change_request::Change;
use protocol::grpc::v1::{ReviewChangeRequest, ReviewChangeResponse};
use tonic::Status;

use super::{AdminCall, configs};

pub(super) fn review_change(
    call: &AdminCall<'_>,
    request: ReviewChangeRequest,
) -> Result<ReviewChangeResponse, Status> {
    call.known_view()?;
    let warnings = match request.change {
        Some(Change::Configs(change)) => {
            let review =
                configs::review(call, &change).map_err(|error| Status::invalid_argument(error.message))?;
            return Ok(ReviewChangeResponse {
                warnings: review.warnings,
                data_loss: review.data_loss.unwrap_or_default(),
                planned_on: review.planned_on,
            });
        }
        Some(Change::Acls(added)) => {
            let of_groups = access_warnings::for_groups(&added.acls, call.group_acls_apply());
            let warnings = access_warnings::for_acls(&added.acls).into_iter();
            warnings.chain(of_groups.map(str::to_owned)).collect()
        }
        Some(Change::QuotaEntity(entity)) => Vec::from_iter(access_warnings::for_quota_user(entity.user())),
        Some(Change::User(user)) => Vec::from_iter(access_warnings::for_user(&user)),
        None => return Err(Status::invalid_argument("the request has no change to review")),
    };
    Ok(ReviewChangeResponse {
        warnings,
        ..ReviewChangeResponse::default()
    })
}
