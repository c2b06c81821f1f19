// Opens the state of a stopped member, for its start and for disaster recovery.
#pragma once

#include <filesystem>
#include <memory>

#include "service/store/state_view.h"

namespace coord::service {

// As StateView::open(), but also rejects a journal whose history and large values the database
// lacks. They bypass the journal, so a copy of data.mdb from before them has the right position.
Result<std::unique_ptr<StateView>> open_stopped_state(const std::filesystem::path& directory);

// For a state that cannot be opened. LMDB has two header pages, for its last two commits, and needs
// both. This opens a temporary copy of data.mdb in which one stands in for the other. Null if that
// does not help either.
Result<std::unique_ptr<StateView>> open_with_one_header(const std::filesystem::path& directory);

}  // namespace coord::service
