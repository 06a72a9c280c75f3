"""What an operator does. Each step works after any other, and leaves three nodes that are ready."""
