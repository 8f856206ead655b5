"""Forebay at real sizes, with the operator's default memory budgets and limits."""
